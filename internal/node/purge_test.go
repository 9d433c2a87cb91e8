package node_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/netsim"
)

// edge is a minimal HTTP cache built on purge generations. Each incarnation has its own objects, and all share one
// origin.
type edge struct {
	origin *origin

	mu      sync.Mutex // guards the fields below
	objects map[*process]map[string]object
}

type object struct {
	epoch   uint64
	content int
}

type origin struct {
	mu      sync.Mutex // guards the fields below
	content map[string]int
	purges  []ackedPurge
}

// ackedPurge is an acknowledged purge.
type ackedPurge struct {
	scope        string
	content      int // the origin's content at the time; anything older is purged
	acknowledged time.Time
	unconfirmed  []string // nodes that did not confirm the purge
}

func (o *origin) get(scope string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.content[scope]
}

func (o *origin) change(scope string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.content[scope]++
	return o.content[scope]
}

func (e *edge) kept(at *process, scope string) (object, bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	o, ok := e.objects[at][scope]
	return o, ok
}

func (e *edge) keep(at *process, scope string, o object) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.objects[at] == nil {
		e.objects[at] = map[string]object{}
	}
	e.objects[at][scope] = o
}

// get fetches an object as a caching proxy would. way is the origin's response latency, during which its content may
// change.
func (e *edge) get(ctx context.Context, at *process, scope string, way time.Duration) (content int, err error) {
	if _, err := at.purges.Latest(ctx, "shop"); err != nil {
		return 0, err
	}
	if o, ok := e.kept(at, scope); ok && at.purges.Alive("shop", o.epoch, scope) {
		return o.content, nil
	}
	epoch, err := at.purges.Current(ctx, "shop")
	if err != nil {
		return 0, err
	}
	o := object{epoch, e.origin.get(scope)}
	time.Sleep(way)
	e.keep(at, scope, o)
	return o.content, nil
}

// check fails the test if a node served purged content. Nodes that confirmed a purge must stop serving older content as
// soon as it returns, and the others within lag.
func (o *origin) check(t *testing.T, node, scope string, content int, requested time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, p := range o.purges {
		due := p.acknowledged
		if slices.Contains(p.unconfirmed, node) {
			due = due.Add(lag)
		}
		if p.scope == scope && content < p.content && requested.After(due) {
			t.Errorf("found by the origin: %s served content %d of %s %v after %d was purged (unconfirmed: %v)",
				node, content, scope, requested.Sub(p.acknowledged), p.content, p.unconfirmed)
		}
	}
}

// purgeWorkload fetches and purges objects, and verifies every response with origin.check.
func purgeWorkload(s *simulation) {
	s.begin()
	o := &origin{content: map[string]int{}}
	e := &edge{origin: o, objects: map[*process]map[string]object{}}
	var responses atomic.Int64
	for i := range 8 {
		random := rand.New(rand.NewPCG(s.seed, uint64(i+1)))
		s.clients.Go(func() {
			for time.Now().Before(s.until) {
				node := s.nodes[random.IntN(len(s.nodes))]
				scope, purgeOneIn := fmt.Sprint("tag:", random.IntN(4)), 20
				if i >= 6 { // URLs that few nodes have fetched, or none
					scope, purgeOneIn = fmt.Sprint("url:/", random.IntN(100)), 2
				}
				if random.IntN(purgeOneIn) == 0 {
					o.purge(node, scope)
				} else if e.fetchAndVerify(s.t, node, scope, upTo(random, 50*time.Millisecond)) {
					responses.Add(1)
				}
				time.Sleep(upTo(random, 40*time.Millisecond))
			}
		})
	}
	s.inject(commonFaults...)
	if responses.Load() == 0 || len(o.purges) == 0 {
		s.t.Errorf("checked %d responses against %d purges, want some of each", responses.Load(), len(o.purges))
	}
}

func (o *origin) purge(at *machine, scope string) {
	engine := at.running()
	if engine == nil {
		return
	}
	content := o.change(scope)
	receipt, err := engine.purges.Purge(context.Background(), "shop", scope)
	if err != nil || engine.store.dead.Load() {
		return // a failed purge guarantees nothing
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.purges = append(o.purges, ackedPurge{scope, content, time.Now(), receipt.Unconfirmed})
}

// fetchAndVerify fetches an object from a node and verifies it. It reports whether the node responded.
func (e *edge) fetchAndVerify(t *testing.T, at *machine, scope string, way time.Duration) bool {
	engine := at.running()
	if engine == nil {
		return false
	}
	requested := time.Now()
	content, err := e.get(context.Background(), engine, scope, way)
	if err != nil || engine.store.dead.Load() {
		return false
	}
	e.origin.check(t, at.name, scope, content, requested)
	return true
}

// Bursts of purges on all nodes are forwarded to the tenant's owner, and spill into all levels of its record.
func TestPurgeBurstsOnAllNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, 3, netsim.Options{Seed: anySeed, Conditions: netsim.Conditions{Delay: 200 * time.Microsecond}})
		o := &origin{content: map[string]int{}}
		e := &edge{origin: o, objects: map[*process]map[string]object{}}
		const clients, each = 12, 20
		var purgers sync.WaitGroup
		for c := range clients {
			purgers.Go(func() {
				for n := range each {
					scope := fmt.Sprint("tag:", c*each+n)
					for _, node := range r.nodes {
						e.fetchAndVerify(t, node, scope, 0)
					}
					o.purge(r.nodes[c%3], scope)
					time.Sleep(time.Nanosecond) // origin.check covers requests that begin after the purge
					for _, node := range r.nodes {
						if !e.fetchAndVerify(t, node, scope, 0) {
							t.Errorf("%s did not serve %s", node.name, scope)
						}
					}
				}
			})
		}
		purgers.Wait()
		if len(o.purges) != clients*each {
			t.Errorf("%d purges succeeded, want %d", len(o.purges), clients*each)
		}
	})
}
