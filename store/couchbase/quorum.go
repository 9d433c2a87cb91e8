package couchbase

import (
	"context"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/store"
)

// Couchbase does not fence a server that it fails over during a partition. That server keeps its old map, and serves
// its old documents, including sessions that have been logged out since. So the Store uses a map only while a majority
// of the servers that hold data confirm it. Exactly half would not do: the other half can fail them over with the vote
// of an arbiter, or when an operator forces it.
//
// A server confirms the map by responding to probes. The confirmation expires by itself, which also covers a process
// that was paused. After it has expired, a response is not enough, because the server may know of a failover that gocb
// does not. gocb must first catch up with that server's revision of the map.

// confirmationTTL is how long a confirmation lasts. It exceeds the time after which a silent server counts as down.
func (o Options) confirmationTTL() time.Duration { return 2*o.KVTimeout + time.Second }

func (s *serverState) confirms(now time.Time) bool {
	return clock.Elapsed(*s.confirmedUntil.Load(), now) < 0
}

// checkQuorum returns store.ErrUnavailable unless a majority of the servers confirm the map. The outage is total, so
// that the node stops trusting its near cache, and leaves the load balancer if a peer may still reach the store.
func (t *topology) checkQuorum() error {
	if len(t.holders) <= 1 { // no other server could take over
		return nil
	}
	now := time.Now()
	confirmed := 0
	cause := errOutdatedMap
	for _, server := range t.holders {
		if state := t.states[server]; state.confirms(now) {
			confirmed++
		} else if fault := state.fault(); fault != nil {
			cause = fault
		}
	}
	if confirmed >= majority(t.holders) {
		return nil
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, noQuorum(len(t.holders), cause))
}

func noQuorum(servers int, cause error) error {
	return fmt.Errorf("this node needs a majority of Couchbase's %d servers to rule out a failover, but %w",
		servers, cause)
}

// confirmMap renews the confirmation of a server that has just responded.
func (p *prober) confirmMap(ctx context.Context) error {
	now := time.Now()
	ttl := p.opts.confirmationTTL()
	if !p.state.confirms(now) {
		// The goal stays fixed for a while, because during a rebalance gocb is always a little behind.
		if clock.Elapsed(p.goalRead, now) >= ttl {
			config, err := readConfig(ctx, p.conn)
			if err != nil {
				return err
			}
			p.goal = config.Rev
			p.goalRead = now
		}
		if p.topology().source.RevID() < p.goal {
			return nil
		}
	}
	p.state.confirmedUntil.Store(new(now.Add(ttl)))
	return nil
}
