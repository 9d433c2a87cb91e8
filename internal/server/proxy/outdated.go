package proxy

import (
	"bytes"
	"context"
	"net/http"
	"sync"

	"klatch/cluster"
	"klatch/httpcache"
)

// A client can ask the origin although the stored response is still fresh: by a reload, or by HEAD with no-cache. If the answer
// shows that the stored response is outdated, the node removes it everywhere: from its memory and its disk, and from the other
// nodes. Otherwise the next request could get the old response from one of them.

// replace stores a response in place of an older one. Next is nil if nothing may be stored any more. If the old response was
// still fresh, and the new one has another body or is not fresh, replace removes the old one from all nodes.
func (p *Proxy) replace(key cacheKey, old, next *object) {
	if next != nil {
		p.keep(key, next)
		if !p.isFresh(old) || p.isFresh(next) && bytes.Equal(old.body, next.body) {
			return
		}
	}
	p.memory.drop(key, old)
	p.removeFromDisk(key, old.variant, old)
	p.removeFromPeers(peerRequest{Tenant: key.tenant, Key: key.url, Variant: old.variant})
}

// isFresh reports whether a response may answer a request now, without any question to the origin.
func (p *Proxy) isFresh(o *object) bool {
	return p.opts.Policy.Reuse(http.MethodGet, nil, o.Response, p.opts.Now()).Action == httpcache.Use
}

// removeFromPeers removes one variant of a URL from the other nodes. It returns when they have done it, or after ackTimeout.
func (p *Proxy) removeFromPeers(q peerRequest) {
	if p.opts.Peers == nil {
		return
	}
	var asking sync.WaitGroup
	for _, node := range cluster.Ready(p.opts.Peers) {
		if node != p.opts.Node {
			// If a node does not answer, it may use the response until its lifetime ends, as a cache without other nodes would.
			asking.Go(func() { _, _ = cluster.Call(p.life, p.opts.Peers, node, removeMethod, q) })
		}
	}
	asking.Wait()
}

// removeForPeer removes one variant of a URL from this node, because another node has learned that it is outdated.
func (p *Proxy) removeForPeer(_ context.Context, q peerRequest) (struct{}, error) {
	var removed []*object
	if e := p.memory.get(q.cacheKey()); e != nil {
		for _, o := range e.objects {
			if o.variant == q.Variant {
				p.memory.drop(q.cacheKey(), o)
				removed = append(removed, o)
			}
		}
	}
	p.removeFromDisk(q.cacheKey(), q.Variant, removed...)
	return struct{}{}, nil
}

// removeFromDisk removes one variant of a URL from the disk. The objects may still be in the queue of the disk tier, which then
// does not keep them.
func (p *Proxy) removeFromDisk(key cacheKey, variant string, objects ...*object) {
	if p.disk == nil {
		return
	}
	for _, o := range objects {
		o.outdated.Store(true)
	}
	p.disk.remove(p.life, key, variant)
}
