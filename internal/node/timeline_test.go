package node_test

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/node/timeline"
	"klatch/internal/testkit/netsim"
)

// agreedTimeline returns the events since the given time, and checks that all nodes have the same timeline.
func (r *rig) agreedTimeline(since time.Time) []timeline.Event {
	r.t.Helper()
	events := r.nodes[0].running().timeline.Events()
	for _, n := range r.nodes[1:] {
		if got := n.running().timeline.Events(); !reflect.DeepEqual(got, events) {
			r.t.Errorf("timeline of %s = %v, want that of n1: %v", n.name, got, events)
		}
	}
	return slices.DeleteFunc(events, func(e timeline.Event) bool { return e.Time.Before(since) })
}

func TestTimelineIsRightOnEveryNode(t *testing.T) {
	const failed = "n2 failed, as seen by n1 and n3"
	crashFor := func(n *machine, d time.Duration) {
		n.crash()
		time.Sleep(d)
		n.start()
	}
	for name, c := range map[string]struct {
		fault   func(r *rig, n2 *machine)
		ofN2    []string // all events about n2
		problem string   // the beginning of another event
	}{
		"crash": {
			fault: func(_ *rig, n2 *machine) { crashFor(n2, 30*time.Second) },
			ofN2:  []string{failed, "n2 joined"},
		},
		"restart before the peers notice": {
			fault: func(r *rig, n2 *machine) {
				r.network.Freeze(n2.addr)
				crashFor(n2, time.Second)
				r.network.Thaw(n2.addr)
			},
			ofN2: []string{failed, "n2 joined"},
		},
		"crash during a store outage": {
			fault: func(r *rig, n2 *machine) {
				for _, n := range r.nodes {
					n.faults.set(0, 0, true)
				}
				crashFor(n2, 20*time.Second)
			},
			ofN2:    []string{failed, "n2 joined"},
			problem: "store-down began on n1 and n3: the store is unavailable",
		},
		"crash before a rolling restart": {
			fault: func(r *rig, n2 *machine) {
				crashFor(n2, 0)
				for _, n := range r.nodes {
					time.Sleep(5 * time.Second)
					n.leave()
					n.start()
				}
			},
			ofN2: []string{failed, "n2 joined", "n2 left", "n2 joined"},
		},
		"partition": {
			fault: func(r *rig, n2 *machine) {
				r.network.Partition(addrs(n2))
				time.Sleep(30 * time.Second)
				r.network.Heal()
				r.awaitWhole(time.Minute)
			},
			ofN2:    []string{"n2 became unreachable from n1 and n3", "n2 became reachable again from n1 and n3"},
			problem: "peer-unreachable ended on ",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, 3, netsim.Options{})
				time.Sleep(5 * time.Second)
				began := time.Now()
				c.fault(r, r.nodes[1])
				time.Sleep(30 * time.Second)

				events := r.agreedTimeline(began.Add(-time.Second))
				var ofN2 []string
				for _, e := range events {
					if e.Node == "n2" {
						ofN2 = append(ofN2, e.Text)
					}
					late := e.Time.Sub(began)
					if e.Kind == timeline.Failed && (e.Node != "n2" || late > 2*time.Second) {
						t.Errorf("got %q %v after the fault, want only n2 to fail, within 2s", e.Text, late)
					}
				}
				if !slices.Equal(ofN2, c.ofN2) {
					t.Errorf("events about n2 = %q, want %q", ofN2, c.ofN2)
				}
				isProblem := func(e timeline.Event) bool { return strings.HasPrefix(e.Text, c.problem) }
				if !slices.ContainsFunc(events, isProblem) {
					t.Errorf("events = %v, want %q", events, c.problem)
				}
			})
		})
	}
}
