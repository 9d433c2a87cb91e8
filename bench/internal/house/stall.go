package house

import (
	"runtime/metrics"
	"slices"
	"sync"
	"time"

	"klatch/internal/loadgen"
)

// The causes of a slow request, as named in the report.
const (
	causeGC         = "garbage collection"
	causeScheduling = "scheduling"
	causeSave       = "store write"
	causeRead       = "store read"
	causeCrash      = "server crash"
	causeUnknown    = "unknown"
)

const (
	sampleInterval = time.Millisecond       // much shorter stalls go unnoticed
	wakeTolerance  = 300 * time.Microsecond // a later wakeup counts as a stall
	maxSpans       = 500_000                // per log
)

// spanLog holds the most recent spans of some activity. It is safe for concurrent use.
type spanLog struct {
	mu    sync.Mutex
	spans []loadgen.Span
}

func (l *spanLog) add(from, to int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.spans) == maxSpans {
		l.spans = slices.Delete(l.spans, 0, maxSpans/2)
	}
	l.spans = append(l.spans, loadgen.Span{From: from, To: to})
}

// since returns the union of the spans that ended after t. Spans are logged as they end, so this is cheap for a
// recent t.
func (l *spanLog) since(t int64) []loadgen.Span {
	l.mu.Lock()
	defer l.mu.Unlock()
	first := len(l.spans)
	for first > 0 && l.spans[first-1].To > t {
		first--
	}
	return loadgen.Union(l.spans[first:])
}

// monitor detects when its process stalls.
type monitor struct {
	start                 time.Time
	gc, scheduling, saves spanLog
}

// now returns the µs since start, by the monotonic clock.
func (m *monitor) now() int64 { return time.Since(m.start).Microseconds() }

// workload returns the sampling loop. A late wakeup means that the process had no CPU. A garbage collection stops the
// world at its start and at its end, so one is in progress while the number of pauses is odd.
func (m *monitor) workload() loadgen.Workload {
	sample := []metrics.Sample{{Name: "/sched/pauses/total/gc:seconds"}}
	var pauses uint64
	var gcStart int64
	return loadgen.Workload{Clients: 1, Do: func(int, int) {
		before := m.now()
		time.Sleep(sampleInterval)
		now := m.now()
		if due := before + sampleInterval.Microseconds(); now-due > wakeTolerance.Microseconds() {
			m.scheduling.add(due, now)
		}
		metrics.Read(sample)
		var seen uint64
		for _, n := range sample[0].Value.Float64Histogram().Counts {
			seen += n
		}
		if pauses%2 == 0 {
			gcStart = before
		}
		if seen/2 > pauses/2 {
			m.gc.add(gcStart, now)
		}
		pauses = seen
	}}
}

// stalls has the stalls of one process, by cause.
type stalls map[string][]loadgen.Span

func (m *monitor) stalls() stalls {
	return stalls{causeGC: m.gc.since(0), causeScheduling: m.scheduling.since(0), causeSave: m.saves.since(0)}
}

type allStalls struct {
	client  stalls
	servers [2]stalls
}

// cause returns what took up most of a request's time, provided that it took at least a quarter.
func (s *allStalls) cause(r *request) string {
	if r.retries > 0 {
		return causeCrash
	}
	cause, longest := causeUnknown, r.atClient.Length()/4
	consider := func(name string, overlap int64) {
		if overlap > longest {
			cause, longest = name, overlap
		}
	}
	consider(causeRead, r.Store)
	// The clocks of the processes are not comparable, so assume that both directions take equally long.
	padded := loadgen.Span{From: r.AtServer.From - r.middleware()/2, To: r.AtServer.To + r.middleware()/2}
	for _, name := range []string{causeGC, causeSave, causeScheduling} {
		consider(name+" at the server", padded.Overlap(s.servers[r.server][name]))
		consider(name+" at the client", r.atClient.Overlap(s.client[name]))
	}
	return cause
}
