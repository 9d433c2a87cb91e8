package node_test

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"runtime/pprof"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/session"
)

// This file has the checks at the end of every run.

// wantReadyNodesToServe sends requests to every process that says that it is ready, as a load balancer would. That
// includes those that should have stopped.
func (s *simulation) wantReadyNodesToServe() {
	ctx := s.t.Context()
	time.Sleep(time.Second) // until the circuit breakers have closed
	for _, p := range s.started {
		if p.store.dead.Load() {
			continue
		}
		if p.problems.Has(health.StoreRolledBack) {
			s.t.Errorf("found by the probe: %s reports a rollback, but the store has lost nothing", p.Name())
		}
		if _, err := p.call(ctx, defaultSite, "GET /readyz", ""); err != nil && !p.public.Ready() {
			continue
		}
		if _, _, err := p.public.Sessions().Create(ctx, session.Draft{}); err != nil {
			s.t.Errorf("found by the probe: %s is ready, but cannot create a session: %v", p.Name(), err)
		}
	}
}

// wantNothingLeft ends all sessions and documents, lets the rest expire, and requires that the cluster then holds no
// more than it did before the run.
func (s *simulation) wantNothingLeft() {
	if s.t.Failed() {
		return
	}
	s.ending.Wait()
	time.Sleep(lag) // until then, a node may be in sync with a peer whose connection is about to be dropped
	s.heal()
	s.endSessions()
	s.endDocuments()
	// Gossiping for that long would take too much CPU time. The jump fires no timer, so those must have been canceled.
	s.skipped.Add(int64(90 * 24 * time.Hour))
	var excess []string
	for _, wait := range []time.Duration{3, 5, 10, 15, 30, 30, 1, 1} {
		time.Sleep(wait * time.Second)
		if excess = s.takeInventory().beyond(s.initial); len(excess) == 0 {
			return
		}
	}
	s.t.Errorf("found by the inventory: %s", strings.Join(excess, "; "))
}

// endSessions deletes each live session once.
//
// A node that has missed the end of a session during a fault keeps its timer for up to a day, for which the test
// cannot wait. So it repeats those deletions on every node.
func (s *simulation) endSessions() {
	for written := range s.sessionKeys.Range {
		key := written.(proto.Key)
		nodes := s.nodes
		if stored := s.storedSession(key); stored != nil && stored.End == nil {
			nodes = []*machine{pick(s.random, s.nodes...)}
		}
		for _, n := range nodes {
			noError(s.t, n.tenantOf(key).Sessions().Delete(s.t.Context(), key.ID))
		}
	}
}

// endDocuments deletes the documents that never expire.
func (s *simulation) endDocuments() {
	for key, expires := range s.storedKeys() {
		if key.Kind == proto.KindDocument && expires.IsZero() {
			noError(s.t, s.nodes[0].tenantOf(key).Documents().Delete(s.t.Context(), key.ID))
		}
	}
}

func (c *machine) tenantOf(key proto.Key) *klatch.Tenant {
	return c.running().public.Tenant(proto.TenantName(key.Tenant))
}

// storedKeys returns when each record in the store expires.
func (r *rig) storedKeys() map[proto.Key]time.Time {
	all := map[proto.Key]time.Time{}
	noError(r.t, r.store.Snapshot(r.t.Context(), func(key proto.Key, _ []byte, expires time.Time) error {
		all[key] = expires
		return nil
	}))
	return all
}

// openPrivateConnections connects all pairs of nodes. A node would dial a peer only at its first private call.
func (s *simulation) openPrivateConnections() {
	unknown := cluster.MethodSpec{Name: "test.unknown", Private: true}
	for _, from := range s.nodes {
		for _, peer := range cluster.Ready(from.running().cluster) {
			_, err := from.running().cluster.Invoke(s.t.Context(), peer, unknown, nil)
			if !errors.Is(err, cluster.ErrRefused) {
				s.t.Fatalf("%s calls %s: %v, want a refusal", from.name, peer, err)
			}
		}
	}
}

// inventory counts what a cluster holds, by description.
type inventory map[string]int

func (s *simulation) takeInventory() inventory {
	held := inventory{}
	for key := range s.storedKeys() {
		if !isPermanent(key) {
			held[fmt.Sprintf("%s records of %s", key.Kind, key.Tenant)]++
		}
	}
	for _, n := range s.nodes {
		p := n.running()
		held["session timers on "+n.name] = p.sessions.Stats().Timers
		held["document timers on "+n.name] = p.documents.Timers()
		held["bytes of quota on "+n.name] = p.quotaUsed()
	}
	for _, creator := range goroutines() {
		held["goroutines of "+creator]++
	}
	return held
}

// isPermanent reports whether a record is created on first use and then stays: the few with a tenant's purge
// generations, and the notice of a failover, as which the nodes see the jump of the clock.
func isPermanent(key proto.Key) bool {
	return key.Kind == proto.KindPurges || key == proto.NewKey(proto.DefaultTenant, proto.KindNode, "#rollback")
}

// beyond describes the counts that exceed those of initial.
func (held inventory) beyond(initial inventory) (excess []string) {
	for _, what := range slices.Sorted(maps.Keys(held)) {
		if held[what] > initial[what] {
			excess = append(excess, fmt.Sprintf("%d %s, at first %d", held[what], what, initial[what]))
		}
	}
	return excess
}

// quotaUsed returns the bytes that the node charges to all tenants, after it has measured the store again.
func (p *process) quotaUsed() (total int) {
	meter := p.records.Quotas
	for space := range p.tenants.Spaces {
		for kind := range proto.TenantKinds {
			meter.Invalidate(space, kind)
			meter.Refresh(space, kind)
		}
		time.Sleep(20 * time.Millisecond)
		_, used := meter.Status(space)
		total += int(used.Total())
	}
	return total
}

// goroutines returns the function that has created each goroutine of the caller's synctest bubble.
func goroutines() (creators []string) {
	synctest.Wait()
	var dump strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&dump, 2) // a strings.Builder does not fail
	bubbleOf := regexp.MustCompile(`synctest bubble \d+`).FindString
	own := bubbleOf(dump.String()) // the caller comes first
	for stack := range strings.SplitSeq(dump.String(), "\n\n") {
		if _, creator, ok := strings.Cut(stack, "\ncreated by "); ok && bubbleOf(stack) == own {
			creators = append(creators, strings.Fields(creator)[0])
		}
	}
	return creators
}
