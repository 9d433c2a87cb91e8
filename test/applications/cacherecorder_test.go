//go:build e2e && linux

package applications

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// recording has the accesses to some keys, for checkRegister.
type recording struct {
	began  time.Time
	values atomic.Int64 // how many have been made
	// recovered is when the site has last recovered from a fault, as a time.Duration, or the maximum during a fault.
	recovered atomic.Int64

	mu       sync.Mutex
	accesses map[string][]*access // by entry
}

func newRecording() *recording {
	return &recording{began: time.Now(), accesses: map[string][]*access{}}
}

func (r *recording) now() time.Duration { return time.Since(r.began) }

// duringFault marks the accesses that overlap f, which causes a fault and waits for the recovery.
func (r *recording) duringFault(f func()) {
	r.recovered.Store(math.MaxInt64)
	f()
	r.recovered.Store(int64(r.now()))
}

func (r *recording) add(e entry, a access) {
	a.inFault = int64(a.began) < r.recovered.Load()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.accesses[e.String()] = append(r.accesses[e.String()], &a)
}

// counterSuffix ends the keys whose values are integers.
const counterSuffix = "/count"

func (e entry) isCounter() bool { return strings.HasSuffix(e.key, counterSuffix) }

// newValue returns a value for e that no other write or load has.
func (r *recording) newValue(e entry) cachedValue {
	serial := r.values.Add(1)
	if e.isCounter() {
		return cachedValue{Integer: serial * valueStep}
	}
	value := cachedValue{Entry: e.String(), Load: fmt.Sprint(serial * valueStep), Tags: []string{rowTag(e.row)}}
	if serial%50 == 0 {
		value.Padding = strings.Repeat("x", 300<<10) // more than fits into a response beside another value
	}
	return value
}

// number returns the number that identifies a value of newValue, or -1 for any other.
func (v cachedValue) number() int64 {
	if v.Integer != 0 {
		return v.Integer
	}
	if number, err := strconv.ParseInt(v.Load, 10, 64); err == nil {
		return number
	}
	return -1
}

// check reports the first broken promise of some keys, and returns how often each kind of access had each outcome.
func (r *recording) check(t *testing.T, lossy bool) (counts map[string]int) {
	const maxShown = 3
	counts = map[string]int{}
	broken := 0
	for _, key := range slices.Sorted(maps.Keys(r.accesses)) {
		accesses := r.accesses[key]
		for _, a := range accesses {
			counts[a.kind+" "+string(a.outcome)]++
		}
		breaches := checkRegister(accesses, lossy)
		if len(breaches) > 0 && broken < maxShown {
			first := breaches[0]
			t.Errorf("VIOLATION: %s of %s %s (%d in all; in seconds after %s)\n%s", first.access.kind, key, first.text,
				len(breaches), r.began.Format("15:04:05.000"), first.trace(accesses))
			broken++
		}
	}
	return counts
}

// recordedHandler is a request or a job whose accesses are recorded.
type recordedHandler struct {
	*cacheHandler
	recording *recording
	began     time.Duration
	missed    map[string]bool // by entry
}

// record wraps a handler that has begun no earlier than began.
func (r *recording) record(h *cacheHandler, began time.Duration) *recordedHandler {
	return &recordedHandler{h, r, began, map[string]bool{}}
}

// start returns an access that starts now.
func (h *recordedHandler) start(kind string) access {
	return access{kind: kind, outcome: yes, request: h.name, inJob: h.job, began: h.began, start: h.recording.now()}
}

// finish records an access that ends now, for each of the entries.
func (h *recordedHandler) finish(a access, ok bool, err error, entries ...entry) access {
	a.end = h.recording.now()
	switch {
	case err != nil && a.kind == opRead:
		if !errors.Is(err, errHandlerEnded) {
			h.t.Errorf("VIOLATION: a read of %s in %s has failed: %v", entries[0], h.name, err)
		}
		return a
	case err != nil:
		a.outcome = failed
		a.failure = err.Error()
	case !ok:
		a.outcome = no
	}
	for _, e := range entries {
		h.recording.add(e, a)
	}
	return a
}

// do runs one of the commands of cacheHandler.call.
func (h *recordedHandler) do(kind string, e entry) access { return h.doAfter(0, kind, e) }

// doAfter is like do, for a set that directly follows a miss that has ended at missed.
func (h *recordedHandler) doAfter(missed time.Duration, kind string, e entry) access {
	a := h.start(kind)
	var value cachedValue
	if kind == opSet || kind == opAdd {
		value = h.recording.newValue(e)
		a.value = value.number()
	}
	a.afterMiss = kind == opSet && h.missed[e.String()]
	if h.knowsMisses() {
		a.missed = missed
	}
	got, ok, err := h.call(kind, e, value)
	if ok && (kind == opRead || kind == opIncr) {
		a.value = got.number()
	}
	if kind == opRead && !ok {
		h.missed[e.String()] = true
	}
	return h.finish(a, ok, err, e)
}

// getOrSet reads a key, and sets it after a miss and a delay.
func (h *recordedHandler) getOrSet(e entry, delay time.Duration) {
	if read := h.do(opRead, e); read.outcome == no {
		time.Sleep(delay)
		h.doAfter(read.end, opSet, e)
	}
}

// getOrLoad reads a key with a load function that takes some time.
func (h *recordedHandler) getOrLoad(e entry, delay time.Duration) {
	a := h.start(opRead)
	values, err := h.run(cacheCommand{Op: "get", Cache: e.cache, Args: []string{e.key}}, func(m message) {
		load, value := h.start(opLoad), h.recording.newValue(e)
		load.value = value.number()
		h.finish(load, true, nil, e)
		time.Sleep(delay)
		m.reply <- cacheCommand{Op: "return", Values: map[string]cachedValue{e.key: value}}
	})
	a.value = values[e.key].number()
	h.finish(a, true, err, e)
}

// invalidate runs a command that invalidates the entries.
func (h *recordedHandler) invalidate(command cacheCommand, entries ...entry) {
	a := h.start(opInvalidate)
	_, err := h.run(command, nil)
	h.finish(a, true, err, entries...)
}
