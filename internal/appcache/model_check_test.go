package appcache

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// counterStep separates the values that a counter is set to, so that each sum shows where it has come from.
const counterStep = 1_000_000

// event is one operation of a history, on one key.
type event struct {
	op         Op // or "get", "load" or "invalidate"
	key, value string
	status     WriteStatus // empty if the operation has failed, and so may take effect at any time
	repeated   bool        // it may have run more than once

	began      time.Time // of the request
	loaded     time.Time // when the value of a put was read from the database
	start, end time.Time
}

func (e event) String() string {
	const clock = "04:05.000000"
	return fmt.Sprintf("%s-%s %s %s: %s", e.start.Format(clock), e.end.Format(clock), e.op, e.value, e.status)
}

func (e event) is(ops ...Op) bool { return slices.Contains(ops, e.op) }

// endsBefore reports whether e has certainly had its effect by then.
func (e event) endsBefore(t time.Time) bool { return e.status != "" && e.end.Before(t) }

// lateness returns how long after its end e may take effect: a node may have been paused with it.
func (e event) lateness() time.Duration {
	if e.status == "" {
		return 10 * time.Second
	}
	return 0
}

func (e event) stores() bool {
	return e.is(Set, Put, afterMiss, Add, Incr, "load") && e.status == Stored
}

func (e event) mayStore() bool {
	return e.stores() || (e.is(Set, Put, afterMiss, Add, Incr) && (e.status == "" || e.status == Dropped || e.repeated))
}

func (e event) deletes() bool { return e.is(Delete, "invalidate") }

func (e event) mayRemove() bool {
	return e.deletes() || e.is(DeleteLoaded) || e.status == Dropped || (e.is(Put, afterMiss) && e.status == "")
}

// replaces reports whether the value of an earlier event must be gone once e has returned.
func (e event) replaces(earlier event) bool {
	isLoaded := earlier.is("load", Put, afterMiss)
	if e.deletes() || (e.is(DeleteLoaded) && isLoaded) {
		// A delete also overtakes a put whose value is still on its way.
		return earlier.endsBefore(e.start) || (!earlier.loaded.IsZero() && earlier.loaded.Before(e.start))
	}
	if e.is(Put) && earlier.is(Put) && e.status == Stored && e.end.Before(earlier.start) {
		return earlier.loaded.Before(e.start)
	}
	// A set after a miss fails quietly, so only its success promises anything.
	writes := (e.stores() && e.op != "load") || (e.is(Set, Put) && e.status == Dropped)
	return writes && earlier.endsBefore(e.start)
}

// register is the events of one key, in the order of their ends.
type register []event

// around returns the events near one, for a failure's message.
func (r register) around(i int) string {
	var lines []string
	for _, e := range r[max(i-40, 0):min(i+5, len(r))] {
		lines = append(lines, e.String())
	}
	return strings.Join(lines, "\n")
}

// between returns the events that have ended from one time on, and before another.
func (r register) between(from, to time.Time) register {
	byEnd := func(e event, t time.Time) int { return e.end.Compare(t) }
	first, _ := slices.BinarySearchFunc(r, from, byEnd)
	count, _ := slices.BinarySearchFunc(r[first:], to, byEnd)
	return r[first : first+count]
}

// findOldValue returns the index of an event that has seen a value which had been replaced before it began, or -1.
func (r register) findOldValue() int {
	return slices.IndexFunc(r, func(e event) bool {
		switch {
		case e.op == "get" && e.value != "":
			return !r.mayHold(e.value, e.began, e.end)
		case e.op == Incr && e.status == Stored:
			sum, _ := strconv.ParseInt(e.value, 10, 64)
			return !r.mayHold(strconv.FormatInt(sum-1, 10), e.start, e.end)
		}
		return false
	})
}

// mayHold reports whether the key may have had a value at some time in an interval.
func (r register) mayHold(value string, from, to time.Time) bool {
	if r.hasSource(value, from, to, event.replaces) {
		return true
	}
	// Nobody knows the sum of an increment whose reply was lost, or that a failing leader has shown before the next one
	// ran it again. But the counter must be the current one.
	sum, err := strconv.ParseInt(value, 10, 64)
	isLost := func(e event) bool {
		spansFailure := e.end.After(from) && e.end.Sub(e.start) > leaseTime
		return e.op == Incr && (e.status == "" || e.repeated || spansFailure) && e.start.Before(to)
	}
	if err != nil || sum%counterStep == 0 || !slices.ContainsFunc(r, isLost) {
		return false
	}
	return r.hasSource(strconv.FormatInt(sum-sum%counterStep, 10), from, to, func(e, start event) bool {
		later, _ := strconv.ParseInt(e.value, 10, 64)
		spares := e.op == DeleteLoaded && e.status == Exists // a loaded value that has been incremented
		return e.replaces(start) && !spares && (e.op != Incr || later > sum)
	})
}

// hasSource reports whether an event has stored a value before to, which no other has replaced before from.
func (r register) hasSource(value string, from, to time.Time, replaces func(e, earlier event) bool) bool {
	for i := range r {
		source := &r[i]
		if source.value == value && source.mayStore() && source.start.Before(to) && !slices.ContainsFunc(
			r.between(source.began, from), func(e event) bool { return e.status != "" && replaces(e, *source) },
		) {
			return true
		}
	}
	return false
}

// findVanishedValue returns the index of an event that has failed, or has found the key empty without a reason, or -1.
func (r register) findVanishedValue() int {
	writes := slices.DeleteFunc(slices.Clone(r), func(e event) bool { return !e.stores() || e.op == "load" })
	removals := slices.DeleteFunc(slices.Clone(r), func(e event) bool { return !e.mayRemove() })
	return slices.IndexFunc(r, func(e event) bool {
		if (e.status == "" && e.op != "invalidate") || (e.op == Set && e.status != Stored) {
			return true
		}
		if e.status != Missing && !(e.op == Add && e.status == Stored) {
			return false
		}
		return slices.ContainsFunc(writes, func(write event) bool {
			if !write.end.Before(e.start) && !(write.op == Add && e.op == Add && write != e) {
				return false
			}
			from, to := minTime(write.start, e.start), maxTime(write.end, e.end)
			return !slices.ContainsFunc(removals, func(other event) bool {
				// An invalidation has no ID, so an attempt that has failed may take effect after its repeat.
				return other != e && !other.start.After(to) && !other.end.Add(other.lateness()).Before(from)
			})
		})
	})
}

// findNeedlessDrop returns the index of a set after a miss that was dropped although no delete has overtaken it, or -1.
func (r register) findNeedlessDrop() int {
	return slices.IndexFunc(r, func(e event) bool {
		return e.op == afterMiss && e.status == Dropped && !slices.ContainsFunc(r, func(other event) bool {
			return (other.deletes() || other.is(DeleteLoaded)) && other.end.After(e.began) && other.start.Before(e.end)
		})
	})
}

func minTime(a, b time.Time) time.Time { return slices.MinFunc([]time.Time{a, b}, time.Time.Compare) }
func maxTime(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }
