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

// A node that keeps losing the race for some keys announces that they are contended. For a while, all nodes then ask
// one of them, the tenant's arbiter, for a turn before they write those keys. Commits remain conditional, so a turn
// that is lost, late or granted twice costs only a conflict.

const (
	// contendedFor is how long an announcement lasts.
	contendedFor = 2 * time.Second
	// maxTurn is how long an ordinary turn lasts at most, and how long a node waits for a reply of the arbiter.
	maxTurn = time.Second
	// maxExtraTurn limits what is added for a slow write. A script may run for that long.
	maxExtraTurn = 5 * time.Second
	// maxTurnKeys limits the keys of a turn or an announcement.
	maxTurnKeys = 64
)

var (
	contendedMethod = cluster.Method[[]proto.Key, struct{}]{Name: "keyspace.contended"}
	beginTurnMethod = cluster.Method[turn, bool]{Name: "keyspace.begin-turn", AckTimeout: maxTurn / 4}
	endTurnMethod   = cluster.Method[uint64, struct{}]{Name: "keyspace.end-turn", AckTimeout: maxTurn / 4}
)

// turn is a node's request to be the only writer of some keys.
type turn struct {
	ID    uint64
	Keys  []proto.Key
	Extra time.Duration // beyond maxTurn

	ended chan struct{}
}

// turns holds the contended keys, and the turns of which this node is the arbiter.
type turns struct {
	mu    sync.RWMutex            // guards the fields below
	until map[proto.Key]time.Time // when each key stops being contended
	queue []turn                  // granted or waiting, oldest first
}

// contended returns those of the keys that are contended.
func (ts *turns) contended(keys ...proto.Key) (found []proto.Key) {
	ts.mu.RLock()
	defer ts.mu.RUnlock()
	for _, key := range keys {
		if until, ok := ts.until[key]; ok && time.Now().Before(until) && len(found) < maxTurnKeys {
			found = append(found, key)
		}
	}
	return found
}

// mark handles contendedMethod.
func (ts *turns) mark(_ context.Context, keys []proto.Key) (struct{}, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(ts.until, func(_ proto.Key, until time.Time) bool { return now.After(until) })
	for _, key := range keys {
		ts.until[key] = now.Add(contendedFor)
	}
	return struct{}{}, nil
}

// begin handles beginTurnMethod. It returns when the earlier turns on the same keys have ended. Behind a slow write,
// it refuses the turn before the caller gives up, and the caller asks again.
func (ts *turns) begin(ctx context.Context, t turn) (granted bool, err error) {
	t.ended = make(chan struct{})
	ts.mu.Lock()
	earlier := slices.Clone(ts.queue)
	ts.queue = append(ts.queue, t)
	ts.mu.Unlock()
	defer time.AfterFunc(maxTurn+t.Extra, func() { _, _ = ts.end(ctx, t.ID) })
	timeout := time.After(maxTurn * 3 / 4)
	for _, other := range earlier {
		if !slices.ContainsFunc(other.Keys, func(key proto.Key) bool { return slices.Contains(t.Keys, key) }) {
			continue
		}
		if err := cluster.Detach(ctx); err != nil {
			return false, err
		}
		select {
		case <-other.ended:
		case <-timeout:
			if other.Extra < maxTurn {
				return true, nil // its node may have failed
			}
			_, err = ts.end(ctx, t.ID)
			return false, err
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
	return true, nil
}

// end handles endTurnMethod.
func (ts *turns) end(_ context.Context, id uint64) (struct{}, error) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if i := slices.IndexFunc(ts.queue, func(t turn) bool { return t.ID == id }); i >= 0 {
		close(ts.queue[i].ended)
		ts.queue = slices.Delete(ts.queue, i, i+1)
	}
	return struct{}{}, nil
}

// announce marks keys as contended on all nodes, without waiting for the peers.
func (m *Manager) announce(keys []proto.Key) {
	keys = keys[:min(len(keys), maxTurnKeys)]
	if len(m.turns.contended(keys...)) == len(keys) {
		return
	}
	_, _ = m.turns.mark(m.life, keys)
	if m.opts.Peers != nil {
		m.tasks.Go(func() {
			ctx, cancel := context.WithTimeout(m.life, contendedFor)
			defer cancel()
			cluster.CallAll(ctx, m.opts.Peers, contendedMethod, keys)
		})
	}
}

// awaitTurn waits for a turn on those of the keys that are contended, and returns the function that ends it. It returns
// nil if no turn is needed. took is the duration of the previous attempt, if any.
func (m *Manager) awaitTurn(ctx context.Context, keys []proto.Key, took time.Duration) (end func()) {
	t := turn{Keys: m.turns.contended(keys...), Extra: min(2*took, maxExtraTurn)}
	if len(t.Keys) == 0 || m.opts.Peers == nil {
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
		t.ID = rand.Uint64()
		ctx, cancel := context.WithTimeout(ctx, maxTurn)
		granted, err := cluster.Call(ctx, m.opts.Peers, arbiter, beginTurnMethod, t)
		cancel()
		if granted || err != nil { // after an error, the nodes race
			break
		}
	}
	return func() {
		m.tasks.Go(func() { _, _ = cluster.Call(m.life, m.opts.Peers, arbiter, endTurnMethod, t.ID) })
	}
}
