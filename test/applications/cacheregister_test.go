//go:build e2e && linux

package applications

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// This file checks what the callers of one cache key have seen. The key need not be linearizable for its readers: a
// running request may see the value as of its first check, and two processes may each keep their own load. So the
// checker has a rule for each promise. Every written or loaded value is unique, and so identifies its writer.

// The kinds of access. All but opLoad are also commands of the applications.
const (
	opRead       = "peek" // also a read with a load function
	opLoad       = "load" // the moment at which such a function runs
	opSet        = "set"
	opAdd        = "add"
	opIncr       = "incr"
	opTouch      = "touch"
	opDelete     = "delete"
	opInvalidate = "invalidate" // of the key, its tag or its cache
)

// valueStep is the distance between written values. It leaves room for increments, each of which adds 1.
const valueStep = 1_000_000

// accessOutcome is what an access has returned.
type accessOutcome string

const (
	yes    accessOutcome = "yes"
	no     accessOutcome = "no"     // a miss, a refused add, or an incr, touch or delete of an empty key
	failed accessOutcome = "failed" // it may take effect at any later time
)

// access is one call on a key.
type access struct {
	kind    string
	outcome accessOutcome
	value   int64 // that it has read, loaded or tried to write; for an increment, the sum
	failure string

	request    string
	inJob      bool
	began      time.Duration // when its request or job began
	start, end time.Duration

	// inFault means that its request overlaps a fault, or the recovery from one. It may then fail, but any result
	// must be exact.
	inFault bool

	afterMiss bool          // it is a set whose request has missed the key
	missed    time.Duration // when that miss ended, if a later delete must drop the set; otherwise 0
}

func (a *access) String() string {
	text := fmt.Sprintf("%8.3f to %8.3f  %s %d: %s, in %s from %.3f",
		a.start.Seconds(), a.end.Seconds(), a.kind, a.value, a.outcome, a.request, a.began.Seconds())
	if a.afterMiss {
		text += ", after a miss"
	}
	if a.inFault {
		text += ", in a fault"
	}
	if a.failure != "" {
		text += ": " + a.failure
	}
	return text
}

// asOf returns the time before which each completed write must be visible to a.
func (a *access) asOf() time.Duration {
	if a.kind == opRead && !a.inJob {
		return a.began
	}
	return a.start
}

// follows reports whether a must see the effect of an earlier access. A request also sees its own writes.
func (a *access) follows(earlier *access) bool {
	return earlier.end < a.asOf() || (earlier.request == a.request && earlier.end < a.start)
}

func (a *access) is(result accessOutcome, kinds ...string) bool {
	return a.outcome == result && slices.Contains(kinds, a.kind)
}

func (a *access) deletes() bool { return a.kind == opDelete || a.kind == opInvalidate }

// seen returns the value that a has found in the key, or 0 if it does not tell.
func (a *access) seen() int64 {
	switch {
	case a.is(yes, opRead):
		return a.value
	case a.is(yes, opIncr):
		return a.value - 1
	}
	return 0
}

// breach is an access that breaks a promise.
type breach struct {
	text    string
	access  *access
	because *access // the access that it contradicts, or nil
}

// register is the history of one key.
type register struct {
	// lossy means that the key may lose its value at any time, and that writes may fail. The nodes may also lose the
	// result of a write, which then runs again. So its first attempt may have had an effect that its outcome hides.
	lossy    bool
	accesses []*access // by their ends

	writers   map[int64]*access
	firstSeen map[int64]time.Duration // the earliest end of an access that has seen a value
	lastSeen  map[int64]time.Duration // the latest asOf of one
}

// checkRegister returns the broken promises in the history of a key, which is empty at first.
func checkRegister(accesses []*access, lossy bool) (breaches []breach) {
	r := &register{
		lossy:    lossy,
		accesses: slices.Clone(accesses),
		writers:  map[int64]*access{}, firstSeen: map[int64]time.Duration{}, lastSeen: map[int64]time.Duration{},
	}
	slices.SortFunc(r.accesses, func(a, b *access) int { return cmp.Compare(a.end, b.end) })
	r.index()
	r.explainGaps()
	rules := []func(*access) (string, *access){r.checkValue, r.checkPresence, r.checkOneDelete}
	if !lossy {
		rules = append(rules, r.checkSuccess, r.checkAbsence, r.checkOneAdd)
	}
	for _, a := range r.accesses {
		for _, rule := range rules {
			if text, because := rule(a); text != "" {
				breaches = append(breaches, breach{text, a, because})
				break
			}
		}
	}
	return breaches
}

func (r *register) index() {
	for _, a := range r.accesses {
		if r.mayWrite(a) && a.value != 0 && r.writers[a.value] == nil {
			r.writers[a.value] = a
		}
		if value := a.seen(); value != 0 {
			r.firstSeen[value] = cmp.Or(r.firstSeen[value], a.end)
			r.lastSeen[value] = max(r.lastSeen[value], a.asOf())
		}
	}
}

// explainGaps finds writers for the sums that no increment has returned. Each increment that has failed, or that has
// run again on another value, accounts for one.
func (r *register) explainGaps() {
	unused := slices.DeleteFunc(slices.Clone(r.accesses), func(a *access) bool { return a.kind != opIncr })
	for _, a := range r.accesses {
		known := a.seen()
		for known%valueStep > 0 && r.writers[known] == nil {
			known--
		}
		for sum := known + 1; sum <= a.seen() && r.writers[sum-1] != nil; sum++ {
			i := slices.IndexFunc(unused, func(incr *access) bool {
				ranAgain := r.lossy && incr.outcome != failed && incr.value/valueStep != sum/valueStep
				return ranAgain && incr.start < a.end && incr.end > r.writers[known].start
			})
			if i < 0 {
				i = slices.IndexFunc(unused, func(incr *access) bool {
					return incr.outcome == failed && incr.start < a.end
				})
			}
			if i >= 0 {
				r.writers[sum] = &access{kind: opIncr, outcome: failed, value: sum, start: unused[i].start, end: a.end}
				unused = slices.Delete(unused, i, i+1)
			}
		}
	}
}

// mayWrite reports whether a may have given the key a value.
func (r *register) mayWrite(a *access) bool {
	return slices.Contains([]string{opLoad, opSet, opAdd, opIncr}, a.kind) && (a.outcome != no || r.lossy)
}

// isCertain reports whether a has had its effect by its end. In the clients of release 0.4, which the lossy stages
// include, a set after a miss does not report its failure.
func (r *register) isCertain(a *access) bool {
	mayFailSilently := a.afterMiss && r.lossy
	return a.outcome != failed && !mayFailSilently
}

// replaces reports whether a has certainly replaced or removed the key's value.
func (r *register) replaces(a *access) bool {
	return r.isCertain(a) && (a.deletes() || a.is(yes, opSet, opAdd, opIncr))
}

// settled returns the time by which a write has taken effect, if it ever does.
func (r *register) settled(write *access) time.Duration {
	if r.isCertain(write) {
		return write.end
	}
	return max(write.end, cmp.Or(r.firstSeen[write.value], math.MaxInt64))
}

// lastKnown returns a time such that a write is newer than all that had ended by then. Of two concurrent sets, the one
// that a later request has read is the newer.
func (r *register) lastKnown(write *access) time.Duration {
	return max(write.start, r.lastSeen[write.value])
}

// find returns the last access, other than a, that matches.
func (r *register) find(a *access, matches func(*access) bool) *access {
	for _, other := range slices.Backward(r.accesses) {
		if other != a && matches(other) {
			return other
		}
	}
	return nil
}

// checkValue is the main promise: after a write has returned, a new request gets no older value.
func (r *register) checkValue(a *access) (string, *access) {
	if a.seen() == 0 {
		return "", nil
	}
	writer := r.writers[a.seen()]
	if writer == nil || writer.start > a.end {
		return "has found a value that nobody has stored, or a double count", nil
	}
	if a.kind == opIncr && r.writers[a.value] != a {
		return "has returned the sum of another increment", r.writers[a.value]
	}
	newer := r.find(a, func(other *access) bool {
		return other != writer && r.replaces(other) && a.follows(other) && r.outdates(other, writer)
	})
	if newer != nil {
		return "has found an old value", newer
	}
	return "", nil
}

// outdates reports whether the value of writer must be gone once change has returned.
func (r *register) outdates(change, writer *access) bool {
	switch {
	case writer.kind == opLoad:
		return writer.end < change.start
	case writer.missed != 0 && change.deletes() && writer.missed < change.start && change.request != writer.request:
		return true
	case change.value/valueStep == writer.value/valueStep:
		return change.value > writer.value
	}
	return r.settled(writer) < r.lastKnown(change)
}

// writeDuring returns a write, other than a, that may have taken effect between two times.
func (r *register) writeDuring(a *access, from, to time.Duration) *access {
	return r.find(a, func(other *access) bool {
		return r.mayWrite(other) && other.kind != opIncr && other.start < to && r.settled(other) > from
	})
}

// checkPresence is checkValue for the writes that tell only that the key has a value.
func (r *register) checkPresence(a *access) (string, *access) {
	if !a.is(no, opAdd) && !a.is(yes, opTouch, opDelete) {
		return "", nil
	}
	var last *access
	var emptied time.Duration
	for _, other := range r.accesses {
		if other.deletes() && r.isCertain(other) && a.follows(other) && other.start > emptied {
			last, emptied = other, other.start
		}
	}
	if r.writeDuring(a, emptied, a.end) == nil {
		return "has found a value in an empty key", last
	}
	return "", nil
}

// rival returns an access that overlaps a, has the same kind, and has also won, although explains finds nothing in the
// time that the two span.
func (r *register) rival(a *access, explains func(a *access, from, to time.Duration) *access) *access {
	return r.find(a, func(other *access) bool {
		overlaps := other.end <= a.end && other.end > a.start
		return other.is(yes, a.kind) && overlaps && explains(a, min(a.start, other.start), a.end) == nil
	})
}

func (r *register) checkOneDelete(a *access) (string, *access) {
	if a.is(yes, opDelete) {
		if other := r.rival(a, r.writeDuring); other != nil {
			return "has won together with another delete", other
		}
	}
	return "", nil
}

func (r *register) checkOneAdd(a *access) (string, *access) {
	if a.is(yes, opAdd) {
		if other := r.rival(a, r.removalDuring); other != nil {
			return "has won together with another add", other
		}
	}
	return "", nil
}

func (r *register) checkSuccess(a *access) (string, *access) {
	if a.outcome == failed && !a.inFault {
		return "has failed", nil
	}
	return "", nil
}

// mayBeDropped reports whether a is a set that the rule for overtaken loads allows to leave the key empty.
func (r *register) mayBeDropped(a *access) bool {
	return a.afterMiss && nil != r.find(a, func(other *access) bool {
		return other.deletes() && other.start < a.end && other.end > a.began && other.request != a.request
	})
}

// removalDuring returns an access, other than a, that may have emptied the key between two times.
func (r *register) removalDuring(a *access, from, to time.Duration) *access {
	return r.find(a, func(other *access) bool {
		if other.start >= to || (other.end <= from && r.isCertain(other)) {
			return false
		}
		return other.deletes() || (other.kind == opSet && !r.isCertain(other)) || r.mayBeDropped(other)
	})
}

// checkAbsence requires a removal for each written value that is gone. A loaded value may go at any time.
func (r *register) checkAbsence(a *access) (string, *access) {
	writer := r.writers[a.seen()]
	foundLoad := writer != nil && writer.kind == opLoad
	if foundLoad && a.inFault {
		return "", nil // a read falls back to its load after a second
	}
	if !foundLoad && !a.is(yes, opAdd) && !a.is(no, opRead, opIncr, opTouch, opDelete) {
		return "", nil
	}
	var last *access
	for _, other := range r.accesses {
		isLater := last == nil || r.lastKnown(other) > r.lastKnown(last)
		if other.is(yes, opSet, opAdd, opIncr) && a.follows(other) && isLater {
			last = other
		}
	}
	if last == nil || r.removalDuring(a, r.lastKnown(last), a.end) != nil {
		return "", nil
	}
	if r.mayBeDropped(last) && r.firstSeen[last.value] == 0 {
		return "", nil
	}
	return "has found that a value has vanished", last
}

// trace lists the accesses that explain a breach, and the latest others that began before its end.
func (b breach) trace(accesses []*access) string {
	const maxOthers = 40
	byStart := slices.Clone(accesses)
	slices.SortFunc(byStart, func(a, b *access) int { return cmp.Compare(a.start, b.start) })
	var lines []string
	for _, a := range slices.Backward(byStart) {
		switch {
		case a == b.access || a == b.because || (a.kind != opRead && a.value != 0 && a.value == b.access.seen()):
			lines = append(lines, "> "+a.String())
		case a.start < b.access.end && len(lines) < maxOthers:
			lines = append(lines, "  "+a.String())
		}
	}
	slices.Reverse(lines)
	return strings.Join(lines, "\n")
}
