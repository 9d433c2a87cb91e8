package caching

import (
	"cmp"
	"context"
	"errors"
	"time"

	"klatch/cluster"
	"klatch/module/proxy/internal/httpcache"
)

// Nodes share their fetches, so that the origin sees one request for a cold object:
//
//  1. A node that needs an object calls leaseMethod on the owner of the URL.
//  2. If another node holds the lease, the caller gets the object from it with fetchMethod. This is a long call if the
//     holder is still fetching.
//
// A lease does not expire. It passes to the first caller that finds that the holder no longer has the object.
var (
	leaseMethod  = cluster.Method[peerRequest, lease]{Name: "proxy.lease", AckTimeout: ackTimeout}
	fetchMethod  = cluster.Method[peerRequest, peerReply]{Name: "proxy.fetch", AckTimeout: ackTimeout}
	removeMethod = cluster.Method[peerRequest, struct{}]{Name: "proxy.remove", AckTimeout: ackTimeout}
)

const (
	// ackTimeout is how long a peer may take to respond before the request goes to the origin instead.
	ackTimeout = 250 * time.Millisecond
	// maxWait bounds the wait for an object that a peer is fetching.
	maxWait = 3 * time.Second
	// maxPeerObject is the largest object, in bytes, transferred between peers. Each node fetches larger ones from the
	// origin.
	maxPeerObject = 200 << 10
	// bodyTime bounds the wait for the rest of a body that a peer has started to receive.
	bodyTime = 100 * time.Millisecond
	// maxHolders limits the peers tried for one object.
	maxHolders = 3
)

// peers exchanges objects with the proxies of other nodes.
type peers struct {
	opts    *Options
	tasks   *tasks
	cache   *cache
	flights *flights

	leases *leases
}

// peerReply is the reply to fetchMethod.
type peerReply struct {
	Kind    replyKind
	Record  []byte // an encoded objectRecord
	Sharing int    // replyObject only: httpcache.SharingVersion, without which nodes of 0.4.0 ignore the reply
}

type replyKind uint8

const (
	replyNothing   replyKind = iota // no matching object
	replyObject                     // Record is the object
	replyVaries                     // only other variants; Record holds just the Vary field
	replyNotShared                  // hit-for-miss: each request must fetch its own response
)

// peerRequest identifies an object in a peer RPC.
type peerRequest struct {
	Node        string // the caller
	Tenant      string
	Key         string
	Variant     string                // see httpcache.Response.Variant; empty if unknown
	Epoch       uint64                // purge epoch at the start of the caller's fetch
	Credentials httpcache.Credentials // the client's credentials
	Not         uint64                // leaseMethod only: a lease whose holder lacks the object
}

func (q peerRequest) cacheKey() cacheKey { return cacheKey{q.Tenant, q.Key} }

// fetch returns an object that a peer has or is fetching, or nil if the caller must go to the origin. It
// returns errNotShared if a peer reports that responses for the URL are not shareable.
func (p *peers) fetch(ctx context.Context, m *miss, epoch uint64) (*object, error) {
	if p.opts.Peers == nil || m.local {
		return nil, nil
	}
	members := cluster.Ready(p.opts.Peers)
	if len(members) < 2 {
		return nil, nil
	}
	q := peerRequest{
		Node: p.opts.Node, Tenant: m.key.tenant, Key: m.key.url, Variant: m.variant,
		Epoch: epoch, Credentials: m.credentials,
	}
	owner := cluster.Owner(members, m.key.tenant+m.key.url)
	for range maxHolders {
		holder, err := cluster.Call(ctx, p.opts.Peers, owner, leaseMethod, q)
		if err != nil { // the owner is slow or down
			return nil, nil
		}
		if holder.Node == p.opts.Node {
			return nil, nil
		}
		if o, err := p.objectFrom(ctx, holder.Node, m, &q); o != nil || err != nil {
			return o, err
		}
		q.Not = holder.Number
	}
	return nil, nil
}

// objectFrom returns a peer's object if it can be served for m, and otherwise nil or errNotShared. It corrects
// q.Variant if the peer reveals the URL's Vary field.
func (p *peers) objectFrom(ctx context.Context, peer string, m *miss, q *peerRequest) (*object, error) {
	request := m.client.Header
	kind, record := p.call(ctx, peer, *q)
	if kind == replyVaries {
		if variant, _ := p.opts.Policy.VariantFor(request, record.Header["Vary"]); variant != q.Variant {
			q.Variant = variant
			kind, record = p.call(ctx, peer, *q)
		}
	}
	switch kind {
	case replyObject:
		record.Epoch = min(record.Epoch, q.Epoch) // clamp, so that a faulty peer cannot exempt the object from purges
		if o := p.cache.restore(m.key, record); p.cache.servable(o, request) {
			o.counts.FromPeer.Add(1)
			return o, nil
		}
	case replyNotShared:
		return nil, errNotShared
	}
	return nil, nil
}

// call calls fetchMethod and returns the reply's kind and record, if any.
func (p *peers) call(ctx context.Context, peer string, q peerRequest) (replyKind, objectRecord) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	var record objectRecord
	reply, err := cluster.Call(ctx, p.opts.Peers, peer, fetchMethod, q)
	if reply.Kind == replyObject || reply.Kind == replyVaries {
		record, err = decodeRecord(reply.Record)
	}
	if err != nil {
		return replyNothing, record
	}
	return reply.Kind, record
}

// register adds the RPC handlers of p to mux.
func (p *peers) register(mux *cluster.Mux) {
	cluster.Handle(mux, leaseMethod, p.leases.grant)
	cluster.Handle(mux, fetchMethod, p.serveToPeer)
	cluster.Handle(mux, removeMethod, p.removeForPeer)
}

// serveToPeer serves fetchMethod. If this node is still fetching the object, it waits for it.
func (p *peers) serveToPeer(ctx context.Context, q peerRequest) (peerReply, error) {
	// A flight stores its object before closing, so checking in this order cannot miss both.
	f := cmp.Or(
		p.flights.open.Get(flightKey{cacheKey: q.cacheKey(), variant: q.Variant}),
		p.flights.open.Get(flightKey{cacheKey: q.cacheKey()}),
	)
	stored := p.storedForPeer(q)
	if f == nil || stored.Kind == replyObject || p.flights.isPurged(f) {
		return stored, nil
	}
	if err := cluster.Detach(ctx); err != nil {
		return peerReply{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	if err := f.Wait(ctx); err != nil {
		return peerReply{}, err
	}
	return p.fetchedForPeer(f, q), nil
}

// storedForPeer builds a reply from what is in memory. The peer checks it against its own purge generations.
func (p *peers) storedForPeer(q peerRequest) peerReply {
	e := p.cache.memory.get(q.cacheKey())
	reply, now := peerReply{Kind: replyNothing}, p.opts.Now()
	if e == nil {
		return reply
	}
	for _, o := range e.objects {
		if o.TTL(now) > 0 && !o.VariesByCredentials() && p.cache.alive(o) && !p.cache.softPurged(o) {
			reply = replyWith(o, q)
			if reply.Kind == replyObject {
				return reply
			}
		}
	}
	if e.notShared(q.Credentials, now) {
		return peerReply{Kind: replyNotShared}
	}
	return reply
}

// fetchedForPeer builds a reply from a finished flight, waiting for the body if necessary.
func (p *peers) fetchedForPeer(f *flight, q peerRequest) peerReply {
	separate := f.separate
	switch r := f.result.(type) {
	case *wholeResponse:
		if p.cache.reusable(r.object) {
			return replyWith(r.object, q)
		}
		separate = httpcache.Anonymous
	case *streamingResponse:
		if r.shared {
			return p.streamedForPeer(f, r, q)
		}
	case *staleResponse:
		return peerReply{Kind: replyNothing}
	case nil:
		if !errors.Is(f.Err(), errNotShared) {
			return peerReply{Kind: replyNothing}
		}
	}
	if q.Credentials >= separate {
		return peerReply{Kind: replyNotShared}
	}
	return peerReply{Kind: replyNothing}
}

// streamedForPeer builds a reply from a flight whose body is still arriving. It waits only briefly, since the peer
// could be streaming from the origin instead.
func (p *peers) streamedForPeer(f *flight, r *streamingResponse, q peerRequest) peerReply {
	if refusal, refused := refusalFor(r.stored, r.original.ContentLength, q); refused {
		return refusal
	}
	ctx, cancel := context.WithTimeout(p.tasks.life, bodyTime)
	defer cancel()
	if r.body.arrives(ctx, maxPeerObject) && wait(ctx, f.done) == nil && f.kept != nil {
		return replyWith(f.kept, q)
	}
	return peerReply{Kind: replyNothing}
}

// replyWith returns a reply containing o, unless refusalFor withholds it.
func replyWith(o *object, q peerRequest) peerReply {
	if refusal, refused := refusalFor(o.Response, int64(len(o.body)), q); refused {
		return refusal
	}
	return peerReply{Kind: replyObject, Record: o.record(q.Key).Encode(), Sharing: httpcache.SharingVersion}
}

// refusalFor reports whether r must be withheld from a peer, and if so returns the reply to send. If the peer needs a
// different variant, the reply carries the Vary field.
func refusalFor(r *httpcache.Response, length int64, q peerRequest) (refusal peerReply, refused bool) {
	switch {
	case isLocalOnly(r, length):
		return peerReply{Kind: replyNothing}, true
	case r.Variant() != q.Variant:
		return peerReply{Kind: replyVaries, Record: varyMarker(q.Key, r).Encode()}, true
	}
	return peerReply{}, false
}

// isLocalOnly reports whether a response is too large or too user-specific to send to peers.
func isLocalOnly(r *httpcache.Response, length int64) bool {
	return length+int64(r.Size()) > maxPeerObject || r.VariesByCredentials()
}
