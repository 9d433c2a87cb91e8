package caching

import (
	"bytes"
	"context"
	"sync"

	"klatch/cluster"
)

// A client can reach the origin while the stored response is still fresh, with a reload or a HEAD with no-cache. If
// that reveals the stored response to be outdated, it is removed from memory, disk and all peers, so that the next
// request cannot get it from any of them.

// replace stores next in place of old; next is nil if the response is no longer storable. If old was still fresh and
// next has a different body or is not fresh, old is removed from all nodes.
func (fe *fetcher) replace(key cacheKey, old, next *object) {
	if next != nil {
		fe.cache.keep(key, next)
		if !fe.cache.isFresh(old, nil) || fe.cache.isFresh(next, nil) && bytes.Equal(old.body, next.body) {
			return
		}
	}
	fe.cache.memory.drop(key, old)
	fe.cache.removeFromDisk(key, old.variant, old)
	fe.peers.remove(peerRequest{Tenant: key.tenant, Key: key.url, Variant: old.variant})
}

// remove removes a variant from all peers, waiting up to ackTimeout.
func (p *peers) remove(q peerRequest) {
	if p.opts.Peers == nil {
		return
	}
	var calls sync.WaitGroup
	for _, node := range cluster.Ready(p.opts.Peers) {
		if node != p.opts.Node {
			// Best effort: an unreachable peer may serve the response until it expires, like a standalone cache.
			calls.Go(func() { _, _ = cluster.Call(p.tasks.life, p.opts.Peers, node, removeMethod, q) })
		}
	}
	calls.Wait()
}

// removeForPeer handles removeMethod by dropping a variant that a peer found to be outdated.
func (p *peers) removeForPeer(_ context.Context, q peerRequest) (struct{}, error) {
	var removed []*object
	if e := p.cache.memory.get(q.cacheKey()); e != nil {
		for _, o := range e.objects {
			if o.variant == q.Variant {
				p.cache.memory.drop(q.cacheKey(), o)
				removed = append(removed, o)
			}
		}
	}
	p.cache.removeFromDisk(q.cacheKey(), q.Variant, removed...)
	return struct{}{}, nil
}

// removeFromDisk removes a variant from disk and marks objects as outdated, in case they are still queued for writing.
func (c *cache) removeFromDisk(key cacheKey, variant string, objects ...*object) {
	if c.disk == nil {
		return
	}
	for _, o := range objects {
		o.outdated.Store(true)
	}
	c.disk.call(func() *object { // best effort, like the removal from peers
		c.disk.remove(c.disk.tasks.life, key, variant)
		return nil
	})
}
