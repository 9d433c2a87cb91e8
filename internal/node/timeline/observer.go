package timeline

import (
	"slices"
	"strings"
	"time"

	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// observer records how the members and this node's problems change between two calls of observe.
type observer struct {
	Options
	history *history

	members  map[proto.Sender]proto.NodeMeta
	problems []health.Problem
}

func (o *observer) observe() {
	now := o.Now()
	o.observeMembers(now.Add(-interval)) // the earliest possible time, so that a failure precedes its effects
	o.observeProblems(now)
}

func (o *observer) observeMembers(at time.Time) {
	members := o.Cluster.InContact()
	for member := range o.members {
		if _, ok := members[member]; ok {
			continue
		}
		ended := observation{At: endOf(member, members, at).UnixMilli(), Kind: Left, Member: member}
		if !o.Cluster.IncarnationLeft(member) {
			ended.Kind = Failed
			ended.By = o.Self.Node
		}
		o.history.record(ended)
	}
	for member, meta := range members {
		if _, ok := o.members[member]; ok {
			continue
		}
		// All nodes derive the same observation from the metadata, so none has to send it.
		o.history.merge(at, observation{At: int64(meta.Started), Kind: Joined, Member: member})
		if o.history.hasFailed(member, o.Self.Node) {
			o.history.record(observation{At: at.UnixMilli(), Kind: Reachable, Member: member, By: o.Self.Node})
		}
	}
	o.members = members
}

// endOf moves the observed end of a member to before the start of its successor, if it has one. A node can restart
// before its peers notice the crash, and must not seem to have failed after that.
func endOf(member proto.Sender, members map[proto.Sender]proto.NodeMeta, end time.Time) time.Time {
	for other, meta := range members {
		started := time.UnixMilli(int64(meta.Started))
		if other.Node == member.Node && !started.After(end) && end.Sub(started) < sameEventWithin {
			end = started.Add(-time.Millisecond)
		}
	}
	return end
}

func (o *observer) observeProblems(now time.Time) {
	problems := o.Problems.Now()
	o.recordMissing(Resolved, o.problems, problems, now)
	o.recordMissing(Problem, problems, o.problems, now)
	o.problems = problems
}

// recordMissing records an observation for each of problems that others lacks.
func (o *observer) recordMissing(kind Kind, problems, others []health.Problem, now time.Time) {
	for _, p := range problems {
		if slices.ContainsFunc(others, func(other health.Problem) bool { return other.Kind == p.Kind }) {
			continue
		}
		seen := observation{At: now.UnixMilli(), Kind: kind, Problem: p.Kind.Name, By: o.Self.Node}
		if kind == Problem {
			seen.Text = shorten(health.Symptom(p.Text))
		}
		o.history.record(seen)
	}
}

func shorten(text string) string {
	const ellipsis = "…"
	if len(text) <= maxTextBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextBytes-len(ellipsis)], "") + ellipsis
}
