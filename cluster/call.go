package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
)

const (
	// maxHandlers limits the handlers that run at once, and maxLongCalls those that have called Detach. Further
	// requests are refused with ErrBusy.
	maxHandlers  = 32
	maxLongCalls = 4096
	// maxRequestBytes is the largest encoded request. It leaves room in a frame for the sender and the method.
	maxRequestBytes = maxReplyBytes - 4<<10
	// maxReplyBytes is the largest reply that fits in a frame.
	maxReplyBytes = maxStreamBytes - sealOverhead - 1
	// smallReplyBytes is the largest reply that is queued like a batch, without waiting for an idle connection. Even if
	// all long calls finish at once, such replies fill only half of the connection's queue.
	smallReplyBytes = maxUnsentBytes / maxLongCalls / 2
	// maxInLane limits the requests in flight in one lane.
	maxInLane = 3

	// busyBackoff is the pause before a request to a busy member is repeated.
	busyBackoff = 3 * time.Millisecond
	// pollLongCall is how often the request of a long call is repeated, to detect a failed member or a lost reply.
	pollLongCall = time.Second
	// suspendLane is how long calls fail fast after a member has missed an AckTimeout.
	suspendLane = time.Second
)

// calls is the client and the server side of RPC.
type calls struct {
	*shared
	mux *Mux

	ctx      context.Context // ends when the cluster closes
	cancel   context.CancelFunc
	serving  sync.WaitGroup
	handlers atomic.Int32 // running, and not detached

	mu       sync.Mutex                  // guards all below
	pending  map[uint64]chan proto.Reply // outgoing calls, by ID
	detached map[uint64]bool             // incoming long calls, by ID
	lanes    map[laneKey]*lane
}

// A lane limits the requests in flight from one service to one peer, for methods with an AckTimeout. Without it, a
// burst of cache misses would overflow the peer's inbox and occupy all its handlers.
type lane struct {
	slots    chan struct{}             // one element for each message in flight
	failedAt atomic.Pointer[time.Time] // when the peer last missed an AckTimeout
}

type laneKey struct {
	peer    proto.Sender
	service string
}

// call is an outgoing call.
type call struct {
	to      *peer
	method  MethodSpec
	request []byte // an encoded proto.Request
	replies chan proto.Reply
}

func newCalls(parts *shared) *calls {
	ctx, cancel := context.WithCancel(context.Background())
	return &calls{
		shared: parts, ctx: ctx, cancel: cancel,
		pending: map[uint64]chan proto.Reply{}, detached: map[uint64]bool{}, lanes: map[laneKey]*lane{},
	}
}

// Invoke implements [Caller]. Use [Call] instead.
func (c *Cluster) Invoke(ctx context.Context, member string, method MethodSpec, request []byte) ([]byte, error) {
	if !method.Private && len(request) > maxRequestBytes {
		return nil, fmt.Errorf("the request has %d bytes, at most %d are allowed", len(request), maxRequestBytes)
	}
	if member == c.self.Node && c.attached.Load() {
		reply, err := c.calls.mux.Serve(context.WithValue(ctx, detachKey{}, nil), method.Name, request)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrRefused, err)
		}
		return reply, nil
	}
	to := c.members.named(member)
	if to == nil {
		return nil, fmt.Errorf("%w: no live member has this name", ErrUnreachable)
	}
	if method.Private {
		if err := checkPrivateSize(request); err != nil {
			return nil, err
		}
		return c.peerStreams.invokePrivate(ctx, to.sender, method.Name, request)
	}
	if err := c.admit(ctx, to.sender, method); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	reply, err := c.calls.invoke(ctx, to, method, request)
	switch {
	case err != nil:
		return nil, err
	case reply.Status == proto.ReplyBusy:
		return nil, fmt.Errorf("%w: %w", ErrRefused, ErrBusy)
	case reply.Error != "":
		if unknown := unknownMethod(method.Name); reply.Error == unknown.Error() {
			return nil, fmt.Errorf("%w: %w", ErrRefused, unknown)
		}
		return nil, fmt.Errorf("%w: %s", ErrRefused, reply.Error)
	}
	return reply.Body, nil
}

// invoke carries out a call to a peer, and returns the final reply.
func (c *calls) invoke(ctx context.Context, to *peer, method MethodSpec, body []byte) (proto.Reply, error) {
	id := rand.Uint64() // random, so that no other node can forge the reply
	call := &call{
		to: to, method: method,
		request: proto.EncodeMessage(proto.Request{From: c.self, ID: id, Method: method.Name, Body: body}),
		replies: make(chan proto.Reply, 4), // an acknowledgement and a reply, each of which may arrive twice
	}
	c.mu.Lock()
	c.pending[id] = call.replies
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.pending, id)
		c.mu.Unlock()
	}()

	send := c.roundTrip
	if method.AckTimeout > 0 {
		send = c.pacedRoundTrip
	}
	for {
		reply, err := send(ctx, call)
		if err == nil && reply.Status == proto.ReplyPending {
			reply, err = c.awaitFinal(ctx, call)
		}
		if err != nil || reply.Status != proto.ReplyPending {
			return reply, err
		}
	}
}

// roundTrip sends the request, and returns the first reply.
func (c *calls) roundTrip(ctx context.Context, call *call) (proto.Reply, error) {
	broken, err := c.conns.sendWhenIdle(ctx, call.request, call.to)
	if err != nil {
		return proto.Reply{}, err
	}
	select {
	case reply := <-call.replies:
		return reply, nil
	case <-broken:
		return proto.Reply{}, ErrUnreachable
	case <-ctx.Done():
		return proto.Reply{}, ctx.Err()
	case <-c.ctx.Done():
		return proto.Reply{}, ErrClosed
	}
}

// pacedRoundTrip is roundTrip for a method with an AckTimeout. Within that timeout, it waits for a slot in the lane and
// retries while the peer is busy. After a failed request, the lane's calls fail fast for suspendLane.
func (c *calls) pacedRoundTrip(parent context.Context, call *call) (proto.Reply, error) {
	service, _, _ := strings.Cut(call.method.Name, ".")
	lane := c.lane(call.to, service)
	if at := lane.failedAt.Load(); at != nil && c.now().Sub(*at) < suspendLane {
		return proto.Reply{}, fmt.Errorf("%w: a recent call has failed", ErrUnreachable)
	}
	ctx, cancel := context.WithTimeout(parent, call.method.AckTimeout)
	defer cancel()
	if err := lane.acquire(ctx); err != nil {
		return proto.Reply{}, err
	}
	defer lane.release()
	reply, err := c.roundTrip(ctx, call)
	for err == nil && reply.Status == proto.ReplyBusy && clock.Sleep(ctx, busyBackoff) == nil {
		reply, err = c.roundTrip(ctx, call)
	}
	if err != nil && parent.Err() == nil {
		lane.failedAt.Store(new(c.now()))
	}
	return reply, err
}

// awaitFinal waits for the final reply of a long call. It returns a pending reply if it is time to poll.
func (c *calls) awaitFinal(ctx context.Context, call *call) (proto.Reply, error) {
	poll := time.After(pollLongCall)
	for {
		select {
		case reply := <-call.replies:
			if reply.Status == proto.ReplyFinal {
				return reply, nil
			}
		case <-poll:
			return proto.Reply{Status: proto.ReplyPending}, nil
		case <-ctx.Done():
			return proto.Reply{}, ctx.Err()
		case <-c.ctx.Done():
			return proto.Reply{}, ErrClosed
		}
	}
}

func (c *calls) receiveReply(m proto.Reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case c.pending[m.ID] <- m:
	default: // the call has ended, or this is a duplicate
	}
}

// lane returns the lane of a service to a peer.
func (c *calls) lane(to *peer, service string) *lane {
	key := laneKey{to.sender, service}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lanes[key] == nil {
		maps.DeleteFunc(c.lanes, func(k laneKey, _ *lane) bool { return c.members.find(k.peer) == nil })
		c.lanes[key] = &lane{slots: make(chan struct{}, maxInLane)}
	}
	return c.lanes[key]
}

func (l *lane) acquire(ctx context.Context) error {
	select {
	case l.slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *lane) release() { <-l.slots }

// receiveRequest serves a request in a new goroutine. It never blocks.
func (c *calls) receiveRequest(m proto.Request) {
	from := c.members.find(m.From)
	if from == nil {
		return
	}
	c.mu.Lock()
	polled := c.detached[m.ID]
	c.mu.Unlock()
	switch {
	case polled:
		c.reply(from, m, proto.Reply{Status: proto.ReplyPending})
	case c.handlers.Load() >= maxHandlers: // only this goroutine increments the count
		c.reply(from, m, proto.Reply{Status: proto.ReplyBusy})
	default:
		c.handlers.Add(1)
		c.serving.Go(func() { c.serve(from, m) })
	}
}

// serve runs the handler of a request, and sends its reply.
func (c *calls) serve(from *peer, m proto.Request) {
	detached := false
	detach := func() error {
		if detached {
			return nil
		}
		c.mu.Lock()
		detached = len(c.detached) < maxLongCalls
		if detached {
			c.detached[m.ID] = true
		}
		c.mu.Unlock()
		if !detached {
			return ErrBusy
		}
		c.handlers.Add(-1)
		c.reply(from, m, proto.Reply{Status: proto.ReplyPending})
		return nil
	}
	body, err := c.serveAdmitted(context.WithValue(c.ctx, detachKey{}, detach), m)
	reply := proto.Reply{Body: body}
	if err != nil {
		reply.Error = err.Error()
	}
	if detached {
		c.reply(from, m, reply) // if it is lost, the caller's next poll runs the handler again
		c.mu.Lock()
		delete(c.detached, m.ID)
		c.mu.Unlock()
		return
	}
	if errors.Is(err, ErrBusy) && !errors.Is(err, ErrRefused) { // from Detach, not from a nested call
		reply.Status = proto.ReplyBusy
	}
	c.reply(from, m, reply)
	c.handlers.Add(-1)
}

// reply sends a reply. A large one waits for up to a second until the connection is idle; a small one never blocks.
func (c *calls) reply(to *peer, m proto.Request, reply proto.Reply) {
	reply.From, reply.ID = c.self, m.ID
	message := proto.EncodeMessage(reply)
	switch {
	case len(message) <= smallReplyBytes:
		c.conns.send(message, to)
	case len(message) > maxReplyBytes:
		text := fmt.Sprintf("the reply has %d bytes, at most %d are allowed", len(message), maxReplyBytes)
		c.reply(to, m, proto.Reply{Error: text})
	default:
		ctx, cancel := context.WithTimeout(c.ctx, pollLongCall)
		defer cancel()
		if _, err := c.conns.sendWhenIdle(ctx, message, to); err != nil {
			c.stats.add(&c.stats.SendErrors, 1)
		}
	}
}

// close cancels the handlers and waits for them. The receiver must have stopped.
func (c *calls) close() {
	c.cancel()
	c.serving.Wait()
}
