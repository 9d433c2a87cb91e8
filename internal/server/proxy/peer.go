package proxy

import (
	"cmp"
	"context"
	"time"

	"klatch/cluster"
	"klatch/httpcache"
	"klatch/proto"
)

// Nodes share their fetches, so that the origin sees one request for a cold object:
//
//  1. A node that needs an object calls leaseMethod on the owner of the URL.
//  2. If another node holds the lease, the caller gets the object from it with fetchMethod. This is a long call if the
//     holder is still fetching.
//
// A lease does not expire. It passes to the first caller that finds that the holder no longer has the object.
var (
	leaseMethod  = cluster.Method[peerRequest, lease]{Name: "proxy.lease", Idempotent: true, AckTimeout: ackTimeout}
	fetchMethod  = cluster.Method[peerRequest, peerReply]{Name: "proxy.fetch", Idempotent: true, AckTimeout: ackTimeout}
	removeMethod = cluster.Method[peerRequest, struct{}]{Name: "proxy.remove", Idempotent: true, AckTimeout: ackTimeout}
)

const (
	// ackTimeout is how long a peer may take to respond before the request goes to the origin instead.
	ackTimeout = 250 * time.Millisecond
	// maxWait is the longest wait for an object that another node is fetching.
	maxWait = 3 * time.Second
	// maxPeerObject is the largest object, in bytes, that nodes send to each other. Each node fetches larger objects from the
	// origin.
	maxPeerObject = 200 << 10
	// bodyTime is the longest wait for the rest of a body that has begun to arrive at another node.
	bodyTime = 100 * time.Millisecond
	// maxHolders is the largest number of nodes that are asked for one object.
	maxHolders = 3
)

// peerReply is the reply to fetchMethod.
type peerReply struct {
	Kind   replyKind
	Record []byte // an encoded proto.HTTPObject
}

type replyKind uint8

const (
	replyNothing   replyKind = iota // the node has no object for this request
	replyObject                     // Record is the object
	replyVaries                     // the node has other variants; Record has only the Vary field
	replyNotShared                  // responses for this URL are not shared: fetch for each request
)

// peerRequest names an object in a call to a peer.
type peerRequest struct {
	Node        string // the caller
	Tenant      string
	Key         string
	Variant     string                // as httpcache.Response.Variant returns it; empty if unknown
	Epoch       uint64                // the purge epoch when the caller began its fetch
	Credentials httpcache.Credentials // of the client's request
	Not         uint64                // for leaseMethod: the number of a lease whose holder has no object
}

func (q peerRequest) cacheKey() cacheKey { return cacheKey{q.Tenant, q.Key} }

// fetchFromPeer returns an object that another node has or is fetching. If it returns nil, this node must ask the origin. It
// returns errNotShared if another node has found that responses for the URL are not shared.
func (p *Proxy) fetchFromPeer(ctx context.Context, m *miss, epoch uint64) (*object, error) {
	if p.opts.Peers == nil || m.local {
		return nil, nil
	}
	members := cluster.Ready(p.opts.Peers)
	if len(members) < 2 {
		return nil, nil
	}
	request := m.client.Header
	q := peerRequest{
		Node: p.opts.Node, Tenant: m.key.tenant, Key: m.key.url, Variant: m.variant,
		Epoch: epoch, Credentials: m.credentials,
	}
	owner := cluster.Owner(members, m.key.tenant+m.key.url)
	for range maxHolders {
		holder, err := cluster.Call(ctx, p.opts.Peers, owner, leaseMethod, q)
		if err != nil || holder.Node == p.opts.Node { // on an error, the owner is slow or gone
			return nil, nil
		}
		kind, record := p.fetchFromHolder(ctx, holder.Node, q)
		if kind == replyVaries {
			if variant, _ := p.opts.Policy.VariantFor(request, record.Header["Vary"]); variant != q.Variant {
				q.Variant = variant
				kind, record = p.fetchFromHolder(ctx, holder.Node, q)
			}
		}
		switch kind {
		case replyObject:
			record.Epoch = min(record.Epoch, epoch) // otherwise a wrong epoch from a faulty node could protect the object from purges
			if o := p.restore(m.key, record); p.answersNow(o, request) {
				o.counts.FromPeer.Add(1)
				return o, nil
			}
		case replyNotShared:
			return nil, errNotShared
		}
		q.Not = holder.Number
	}
	return nil, nil
}

// fetchFromHolder calls fetchMethod. It returns the kind of the reply, and its record if it has one.
func (p *Proxy) fetchFromHolder(ctx context.Context, holder string, q peerRequest) (replyKind, proto.HTTPObject) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	var record proto.HTTPObject
	reply, err := cluster.Call(ctx, p.opts.Peers, holder, fetchMethod, q)
	if reply.Kind == replyObject || reply.Kind == replyVaries {
		record, err = proto.DecodeHTTPObject(reply.Record)
	}
	if err != nil {
		return replyNothing, record
	}
	return reply.Kind, record
}

// Register adds the RPC handlers of p to mux.
func (p *Proxy) Register(mux *cluster.Mux) {
	cluster.Handle(mux, leaseMethod, p.leases.grant)
	cluster.Handle(mux, fetchMethod, p.serveToPeer)
	cluster.Handle(mux, removeMethod, p.removeForPeer)
}

// serveToPeer serves fetchMethod. If this node is still fetching the object, it waits for it.
func (p *Proxy) serveToPeer(ctx context.Context, q peerRequest) (peerReply, error) {
	// A flight stores its object before it closes. So in this order, one of the two is found.
	f := cmp.Or(p.flights.Get(flightKey{cacheKey: q.cacheKey(), variant: q.Variant}), p.flights.Get(flightKey{cacheKey: q.cacheKey()}))
	stored := p.storedForPeer(q)
	if f == nil || stored.Kind == replyObject || f.epoch < q.Epoch && !p.aliveSince(f.epoch, q.cacheKey(), &httpcache.Response{}) {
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

// storedForPeer returns the reply with the object that is in memory now, or replyNothing or replyNotShared.
func (p *Proxy) storedForPeer(q peerRequest) peerReply {
	e, now := p.memory.get(q.cacheKey()), p.opts.Now()
	reply := peerReply{Kind: replyNothing}
	if e == nil {
		return reply
	}
	for _, o := range e.objects {
		if o.TTL(now) > 0 && !o.VariesByCredentials() && p.alive(o) && !p.softPurged(o) {
			if reply = replyWith(o, q); reply.Kind == replyObject {
				return reply
			}
		}
	}
	if e.notShared(q.Credentials, now) {
		return peerReply{Kind: replyNotShared}
	}
	return reply
}

// fetchedForPeer returns the reply from a flight that has finished. It waits for the rest of the body.
func (p *Proxy) fetchedForPeer(f *flight, q peerRequest) peerReply {
	separate := f.separate
	switch r := f.result.(type) {
	case *wholeResponse:
		if p.reusable(r.object, p.opts.Now()) {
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
		if f.Err() != errNotShared {
			return peerReply{Kind: replyNothing}
		}
	}
	if q.Credentials >= separate {
		return peerReply{Kind: replyNotShared}
	}
	return peerReply{Kind: replyNothing}
}

// streamedForPeer returns the reply from a flight whose body is still arriving. It does not wait long for the body, because the
// other node could stream the response from the origin meanwhile.
func (p *Proxy) streamedForPeer(f *flight, r *streamingResponse, q peerRequest) peerReply {
	if refusal, refused := refusalFor(r.stored, r.original.ContentLength, q); refused {
		return refusal
	}
	ctx, cancel := context.WithTimeout(p.life, bodyTime)
	defer cancel()
	if r.body.arrives(ctx, maxPeerObject) && wait(ctx, f.done) == nil && f.kept != nil {
		return replyWith(f.kept, q)
	}
	return peerReply{Kind: replyNothing}
}

// replyWith returns the reply with an object.
func replyWith(o *object, q peerRequest) peerReply {
	if refusal, refused := refusalFor(o.Response, int64(len(o.body)), q); refused {
		return refusal
	}
	return peerReply{Kind: replyObject, Record: o.record(q.Key).Encode()}
}

// refusalFor reports whether a response is withheld from a peer, and returns the reply for that case. If the peer needs
// another variant, the reply has the Vary field.
func refusalFor(r *httpcache.Response, length int64, q peerRequest) (refusal peerReply, refused bool) {
	switch {
	case staysHere(r, length):
		return peerReply{Kind: replyNothing}, true
	case r.Variant() != q.Variant:
		return peerReply{Kind: replyVaries, Record: varyMarker(q.Key, r).Encode()}, true
	}
	return peerReply{}, false
}

// staysHere reports whether a node does not hand over a response: it is too large, or it is for one user.
func staysHere(r *httpcache.Response, length int64) bool {
	return length+int64(r.Size()) > maxPeerObject || r.VariesByCredentials()
}
