package proxy

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"klatch/httpcache"
	"klatch/internal/inquire"
	"klatch/proto"
)

// Nodes share their fetches like this:
//
//  1. A node that needs an object asks for the lease to fetch it (methodLead). For each URL, one member grants the leases.
//  2. If another node has the lease, the answer names this holder. The asking node asks the holder for the object (methodJoin).
//  3. If the holder is still fetching the object, it answers replyLater, and sends the object later (methodGive).
//
// A lease does not expire. It ends when a node asks the holder, and the holder no longer has the object. The asking node then
// gets the lease.
const (
	methodLead = "proxy/lead"
	methodJoin = "proxy/join"
	methodGive = "proxy/give"

	methodRemove = "proxy/remove" // removes an outdated response; see outdated.go

	// askTime is the timeout of one question to another node.
	askTime = 250 * time.Millisecond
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

// The first byte of an answer to methodJoin, and of the reply that methodGive delivers.
const (
	replyObject    = 'o' // a record with the object follows
	replyVaries    = 'v' // the node has other variants; a record with only the Vary field follows
	replyNothing   = 'n' // the node has no object for this request
	replyNotShared = 'p' // responses for this URL are not shared: fetch for each request
	replyLater     = 'l' // methodGive will deliver the object
)

// question is the body of methodLead, methodJoin and methodRemove.
type question struct {
	Tenant string `json:"tenant"`
	Key    string `json:"key"`
	Epoch  uint64 `json:"epoch"` // the purge epoch when the asking node began its fetch
	// Credentials are the credentials of the client's request.
	Credentials httpcache.Credentials `json:"credentials,omitempty"`
	Variant     string                `json:"variant,omitempty"` // as httpcache.Response.Variant returns it; empty if unknown
	Not         uint64                `json:"not,omitempty"`     // methodLead: the number of a lease whose holder has no object
	Wait        uint64                `json:"wait,omitempty"`    // methodJoin: the number that methodGive must send with the object
}

func (q question) cacheKey() cacheKey { return cacheKey{q.Tenant, q.Key} }

// fetchFromPeer returns an object that another node has or is fetching. If it returns nil, this node must ask the origin. It
// returns errNotShared if another node has found that responses for the URL are not shared.
func (p *Proxy) fetchFromPeer(ctx context.Context, m *miss, epoch uint64) (*object, error) {
	if p.opts.Peers == nil || m.local {
		return nil, nil
	}
	members := p.opts.Peers.Ready()
	if len(members) < 2 {
		return nil, nil
	}
	request := m.client.Header
	q := question{Tenant: m.key.tenant, Key: m.key.url, Epoch: epoch, Credentials: m.credentials, Variant: m.variant}
	for range maxHolders {
		answer, err := p.ask(ctx, inquire.Turn(members, m.key.tenant+m.key.url), methodLead, q)
		if err != nil {
			return nil, nil // the node that grants the lease is slow or gone
		}
		holder, err := decodeLease(answer)
		if err != nil || holder.node == p.opts.Node {
			return nil, nil
		}
		kind, record := p.askHolder(ctx, holder.node, q)
		if kind == replyVaries {
			if variant, _ := p.opts.Policy.VariantFor(request, record.Header["Vary"]); variant != q.Variant {
				q.Variant = variant
				kind, record = p.askHolder(ctx, holder.node, q)
			}
		}
		switch kind {
		case replyObject:
			record.Epoch = min(record.Epoch, epoch) // otherwise a wrong epoch from a faulty node could protect the object from purges
			if o := p.restore(m.key, record); p.answersNow(o, request) {
				o.counts.fromPeer.Add(1)
				return o, nil
			}
		case replyNotShared:
			return nil, errNotShared
		}
		q.Not = holder.number
	}
	return nil, nil
}

// Answer answers a request from the proxy of another node. It never waits for an origin. If the method is for another part of the node,
// handled is false.
func (p *Proxy) Answer(from, method string, body []byte) (reply []byte, handled bool, err error) {
	if !strings.HasPrefix(method, "proxy/") {
		return nil, false, nil
	}
	if method == methodGive {
		number, n := binary.Uvarint(body)
		if n <= 0 || n == len(body) {
			return nil, true, fmt.Errorf("%s: malformed", method)
		}
		p.peers.Deliver(number, body[n:])
		return nil, true, nil
	}
	var q question
	if err := json.Unmarshal(body, &q); err != nil {
		return nil, true, fmt.Errorf("%s: %w", method, err)
	}
	switch method {
	case methodLead:
		return p.leases.grant(q, from).encode(), true, nil
	case methodJoin:
		return p.serveToPeer(from, q), true, nil
	case methodRemove:
		p.removeForPeer(q)
		return nil, true, nil
	default:
		return nil, true, fmt.Errorf("unknown request %.40q; this node's release may be older", method)
	}
}

// serveToPeer returns the reply to a node that asks for an object. If this node is still fetching the object, the reply is
// replyLater. The object then follows by methodGive.
func (p *Proxy) serveToPeer(to string, q question) []byte {
	// A flight stores its object before it closes. So in this order, one of the two is found.
	f := cmp.Or(p.flights.get(flightKey{cacheKey: q.cacheKey(), variant: q.Variant}), p.flights.get(flightKey{cacheKey: q.cacheKey()}))
	stored := p.storedForPeer(q)
	if f == nil || stored[0] == replyObject || f.epoch < q.Epoch && !p.aliveSince(f.epoch, q.cacheKey(), &httpcache.Response{}) {
		return stored
	}
	started := p.tasks.Go(func() {
		if wait(p.life, f.finished) != nil {
			return
		}
		reply := p.fetchedForPeer(f, q)
		ctx, cancel := context.WithTimeout(p.life, maxWait)
		defer cancel()
		// If the message is lost, the other node fetches the object itself.
		_, _ = p.peers.Send(ctx, to, methodGive, append(binary.AppendUvarint(nil, q.Wait), reply...))
	})
	if !started {
		return []byte{replyNothing}
	}
	return []byte{replyLater}
}

// storedForPeer returns the reply with the object that is in memory now, or replyNothing or replyNotShared.
func (p *Proxy) storedForPeer(q question) []byte {
	e, now := p.memory.get(q.cacheKey()), p.opts.Now()
	reply := []byte{replyNothing}
	if e == nil {
		return reply
	}
	for _, o := range e.objects {
		if o.TTL(now) > 0 && !o.VariesByCredentials() && p.alive(o) && !p.softPurged(o) {
			if reply = replyWith(o, q); reply[0] == replyObject {
				return reply
			}
		}
	}
	if e.notShared(q.Credentials, now) {
		return []byte{replyNotShared}
	}
	return reply
}

// fetchedForPeer returns the reply from a flight that has finished. It waits for the rest of the body.
func (p *Proxy) fetchedForPeer(f *flight, q question) []byte {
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
		return []byte{replyNothing}
	case nil:
		if f.err != errNotShared {
			return []byte{replyNothing}
		}
	}
	if q.Credentials >= separate {
		return []byte{replyNotShared}
	}
	return []byte{replyNothing}
}

// streamedForPeer returns the reply from a flight whose body is still arriving. It does not wait long for the body, because the
// other node could stream the response from the origin meanwhile.
func (p *Proxy) streamedForPeer(f *flight, r *streamingResponse, q question) []byte {
	if refusal := refusalFor(r.stored, r.original.ContentLength, q); refusal != nil {
		return refusal
	}
	ctx, cancel := context.WithTimeout(p.life, bodyTime)
	defer cancel()
	if r.body.arrives(ctx, maxPeerObject) && wait(ctx, f.done) == nil && f.kept != nil {
		return replyWith(f.kept, q)
	}
	return []byte{replyNothing}
}

// replyWith returns the reply with an object.
func replyWith(o *object, q question) []byte {
	if refusal := refusalFor(o.Response, int64(len(o.body)), q); refusal != nil {
		return refusal
	}
	return append([]byte{replyObject}, o.record(q.Key).Encode()...)
}

// refusalFor returns the reply if a response is not handed over, and otherwise nil. If the other node needs another variant, the
// reply has the Vary field.
func refusalFor(r *httpcache.Response, length int64, q question) []byte {
	switch {
	case staysHere(r, length):
		return []byte{replyNothing}
	case r.Variant() != q.Variant:
		return append([]byte{replyVaries}, varyMarker(q.Key, r).Encode()...)
	}
	return nil
}

// staysHere reports whether a node does not hand over a response: it is too large, or it is for one user.
func staysHere(r *httpcache.Response, length int64) bool {
	return length+int64(r.Size()) > maxPeerObject || r.VariesByCredentials()
}

// decodeReply returns the kind of a reply, and its record if it has one.
func decodeReply(reply []byte) (kind byte, record proto.HTTPObject) {
	if len(reply) == 0 {
		return replyNothing, record
	}
	if kind = reply[0]; kind == replyObject || kind == replyVaries {
		var err error
		if record, err = proto.DecodeHTTPObject(reply[1:]); err != nil {
			return replyNothing, record
		}
	}
	return kind, record
}
