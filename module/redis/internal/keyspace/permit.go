package keyspace

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

// A node that keeps losing the race for some keys announces that they are contended. For a while, all nodes then
// request a permit from the tenant's arbiter, a node, before they write those keys. Commits remain conditional, so a
// permit that is lost, late or granted twice costs only a conflict. Unlike a place in the write queue of a user's
// record, a permit covers many keys at once, and lasts as long as a slow script.

const (
	// contendedFor is how long an announcement lasts.
	contendedFor = 2 * time.Second
	// maxPermit is how long an ordinary permit lasts at most, and how long a node waits for a reply of the arbiter.
	maxPermit = time.Second
	// maxExtraPermit limits what is added for a slow write. A script may run for that long.
	maxExtraPermit = 5 * time.Second
	// maxPermitKeys limits the keys of a permit or an announcement.
	maxPermitKeys = 64
)

var (
	contendedMethod   = cluster.Method[[]proto.Key, struct{}]{Name: "keyspace.contended"}
	beginPermitMethod = cluster.Method[permit, bool]{Name: "keyspace.begin-turn", AckTimeout: maxPermit / 4}
	endPermitMethod   = cluster.Method[uint64, struct{}]{Name: "keyspace.end-turn", AckTimeout: maxPermit / 4}
)

// permit is a node's request to be the only writer of some keys.
type permit struct {
	ID    uint64
	Keys  []proto.Key
	Extra time.Duration // beyond maxPermit

	ended chan struct{}
}

// permits holds the contended keys, and the permits of which this node is the arbiter.
type permits struct {
	mu    sync.RWMutex            // guards the fields below
	until map[proto.Key]time.Time // when each key stops being contended
	queue []permit                // granted or waiting, oldest first
}

// contended returns those of the keys that are contended.
func (ps *permits) contended(keys ...proto.Key) (found []proto.Key) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	for _, key := range keys {
		if until, ok := ps.until[key]; ok && time.Now().Before(until) && len(found) < maxPermitKeys {
			found = append(found, key)
		}
	}
	return found
}

// mark handles contendedMethod.
func (ps *permits) mark(_ context.Context, keys []proto.Key) (struct{}, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(ps.until, func(_ proto.Key, until time.Time) bool { return now.After(until) })
	for _, key := range keys {
		ps.until[key] = now.Add(contendedFor)
	}
	return struct{}{}, nil
}

// begin handles beginPermitMethod. It returns when the earlier permits on the same keys have ended. Behind a slow
// write, it refuses the permit before the caller gives up, and the caller tries again.
func (ps *permits) begin(ctx context.Context, p permit) (granted bool, err error) {
	p.ended = make(chan struct{})
	ps.mu.Lock()
	earlier := slices.Clone(ps.queue)
	ps.queue = append(ps.queue, p)
	ps.mu.Unlock()
	defer time.AfterFunc(maxPermit+p.Extra, func() { _, _ = ps.end(ctx, p.ID) }) // never fails
	timeout := time.After(maxPermit * 3 / 4)
	for _, other := range earlier {
		if !slices.ContainsFunc(other.Keys, func(key proto.Key) bool { return slices.Contains(p.Keys, key) }) {
			continue
		}
		if err := cluster.Detach(ctx); err != nil {
			return false, err
		}
		select {
		case <-other.ended:
		case <-timeout:
			if other.Extra < maxPermit {
				return true, nil // its node may have failed
			}
			_, err = ps.end(ctx, p.ID)
			return false, err
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return true, nil
}

// end handles endPermitMethod.
func (ps *permits) end(_ context.Context, id uint64) (struct{}, error) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if i := slices.IndexFunc(ps.queue, func(p permit) bool { return p.ID == id }); i >= 0 {
		close(ps.queue[i].ended)
		ps.queue = slices.Delete(ps.queue, i, i+1)
	}
	return struct{}{}, nil
}

// announce marks keys as contended on all nodes, without waiting for the peers.
func (m *Manager) announce(keys []proto.Key) {
	keys = keys[:min(len(keys), maxPermitKeys)]
	if len(m.permits.contended(keys...)) == len(keys) {
		return
	}
	_, _ = m.permits.mark(m.life, keys) // never fails
	if m.opts.Peers != nil {
		m.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(m.life, contendedFor)
			defer cancel()
			cluster.CallAll(ctx, m.opts.Peers, contendedMethod, keys)
		})
	}
}

// awaitPermit waits for a permit on those of the keys that are contended, and returns the function that ends it. It
// returns nil if no permit is needed. took is the duration of the previous attempt, if any.
func (m *Manager) awaitPermit(ctx context.Context, keys []proto.Key, took time.Duration) (end func()) {
	p := permit{Keys: m.permits.contended(keys...), Extra: min(2*took, maxExtraPermit)}
	if len(p.Keys) == 0 || m.opts.Peers == nil {
		return nil
	}
	var servers []string
	for _, member := range m.opts.Peers.Members() {
		if member.Serves() && member.Meta.Endpoint != "" { // the others may lack this module
			servers = append(servers, member.Name)
		}
	}
	arbiter := cluster.Owner(servers, m.opts.Tenant)
	for {
		p.ID = rand.Uint64()
		ctx, cancel := context.WithTimeout(ctx, maxPermit)
		granted, err := cluster.Call(ctx, m.opts.Peers, arbiter, beginPermitMethod, p)
		cancel()
		if granted || err != nil { // after an error, the nodes race
			break
		}
	}
	return func() { // if the call fails, the permit ends when its time is up
		m.tasks.Go(func() { _, _ = cluster.Call(m.life, m.opts.Peers, arbiter, endPermitMethod, p.ID) })
	}
}
