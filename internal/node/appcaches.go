package node

import (
	"context"
	"time"

	"klatch/internal/appcache"
	"klatch/proto"
	"klatch/store"
)

// maxSavedBytes limits the values of the application caches that the last node saves in the store. They also get at
// most a quarter of its free space, if the store knows that.
const maxSavedBytes = 128 << 20

func (s *services) newApplicationCaches() *appcache.Service {
	return appcache.New(appcache.Options{
		Self: s.self, Peers: s.publisher, Serves: s.servesAPI, Gossips: s.config.Gossip != "",
		Registered: s.storage.caching, Unreachable: s.publisher.isUnreachable,
		Store: s.storage.scans, Paused: s.storage.observed.Refuses, SaveBytes: s.storage.roomForCaches,
		StaleIfError: s.config.Near.StaleIfError, Purges: s.purges,
		MaxBytes: s.config.ApplicationCacheBytes, Problems: s.problems,
	})
}

// caching returns liveness.Options.Caching.
func (n *Node) caching() proto.Caching {
	if n.config.Gossip == "" {
		return proto.CachingWithoutGossip
	}
	return proto.CachingWithGossip
}

// caching implements appcache.Options.Registered.
func (s *storage) caching() map[proto.Sender]proto.Caching {
	if m := s.liveness.Load(); m != nil {
		return m.Caching()
	}
	return nil
}

// roomForCaches implements appcache.Options.SaveBytes.
func (s *storage) roomForCaches(ctx context.Context) int {
	sized, ok := s.driver.(interface {
		store.Bounded
		store.Gauged
	})
	if !ok {
		return maxSavedBytes
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	capacity, capacityErr := sized.Capacity(ctx)
	fullness, fullnessErr := sized.Fullness(ctx)
	if capacityErr != nil || fullnessErr != nil { // the user may not be allowed to ask
		return maxSavedBytes
	}
	return int(min(maxSavedBytes, max(float64(capacity)*(1-fullness)/4, 0)))
}

// isUnreachable implements appcache.Options.Unreachable.
func (p *publisher) isUnreachable(node proto.Sender) bool {
	incarnation, reached := p.Incarnation(node.Node)
	return !reached || incarnation != node.Incarnation
}
