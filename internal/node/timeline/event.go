package timeline

import (
	"fmt"
	"slices"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

const (
	maxEvents = 50 // see keepLatest
	// sameEventWithin is how far apart the nodes may observe one event. It is twice the time to detect a failure.
	sameEventWithin = 10 * time.Second
)

// Kind is a kind of event.
type Kind string

// The kinds of events.
const (
	Joined      Kind = "joined"      // the node has started
	Left        Kind = "left"        // the node has shut down gracefully
	Failed      Kind = "failed"      // the node has crashed, or is still partitioned
	Unreachable Kind = "unreachable" // the node seemed to have failed, but its process has responded since
	Reachable   Kind = "reachable"   // the end of Unreachable
	Problem     Kind = "problem"     // a health problem has begun
	Resolved    Kind = "resolved"    // the end of Problem
)

// Event is an entry of the timeline.
type Event struct {
	Time    time.Time `json:"time"` // in UTC, by the clock of the first observer
	Kind    Kind      `json:"kind"`
	Node    string    `json:"node,omitempty"`    // empty for Problem and Resolved
	Problem string    `json:"problem,omitempty"` // a health.Kind name, for Problem and Resolved
	SeenBy  []string  `json:"seenBy,omitempty"`  // the nodes that lost or regained contact, or that had the problem
	Text    string    `json:"text"`              // all of the above but the time, for people
}

// summarize combines the nodes' observations, which are sorted by time, into events.
func summarize(all []observation) []Event {
	type subject struct {
		kind    Kind
		member  proto.Sender
		problem string
	}
	var events []Event
	latest := map[subject]int{} // indexes into events
	for _, o := range reviseFailures(all) {
		at := time.UnixMilli(o.At).UTC()
		about := subject{o.Kind, o.Member, o.Problem}
		i, ok := latest[about]
		if !ok || at.Sub(events[i].Time) > sameEventWithin || slices.Contains(events[i].SeenBy, o.By) {
			i = len(events)
			latest[about] = i
			events = append(events, Event{
				Time: at, Kind: o.Kind, Node: o.Member.Node, Problem: o.Problem, Text: o.Text,
			})
		}
		if o.By != "" {
			events[i].SeenBy = append(events[i].SeenBy, o.By)
		}
	}
	events = keepLatest(events, maxEvents, func(e Event) bool { return e.Problem != "" })
	for i, e := range events {
		slices.Sort(e.SeenBy)
		events[i].Text = describe(e)
	}
	return events
}

// reviseFailures changes Failed to Unreachable, in place, where the process turned out not to have crashed. Each side
// of a partition sees the other one fail.
func reviseFailures(all []observation) []observation {
	survived := map[proto.Sender]bool{}
	for _, o := range all {
		if o.Kind == Left { // at any time, since an observer may have missed the announcement
			survived[o.Member] = true
		}
	}
	for i, o := range slices.Backward(all) {
		switch {
		case o.Kind == Reachable:
			survived[o.Member] = true
		case o.Kind == Failed && survived[o.Member]:
			all[i].Kind = Unreachable
		}
	}
	return all
}

// describe returns the full text of an event whose Text is that of its first observation.
func describe(e Event) string {
	observers := health.NameNodes(e.SeenBy)
	switch e.Kind {
	case Failed:
		return fmt.Sprintf("%s failed, as seen by %s", e.Node, observers)
	case Unreachable:
		return fmt.Sprintf("%s became unreachable from %s", e.Node, observers)
	case Reachable:
		return fmt.Sprintf("%s became reachable again from %s", e.Node, observers)
	case Problem:
		return fmt.Sprintf("%s began on %s: %s", e.Problem, observers, e.Text)
	case Resolved:
		return fmt.Sprintf("%s ended on %s", e.Problem, observers)
	default:
		return fmt.Sprintf("%s %s", e.Node, e.Kind)
	}
}
