package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"klatch/proto"
)

const (
	// maxAnswers is how many requests this node answers at the same time. It refuses further requests with ErrBusy.
	maxAnswers = 32
	// maxCallBytes is the largest body of a request or a reply.
	maxCallBytes = 256 << 10
	// askAgain is how long to wait for the reply to a request by datagram. After this time, the request is sent a second
	// time, by TCP.
	askAgain = 10 * time.Millisecond
)

// Answer handles a request from another member or from this node. If Answer returns an error, the member that sent the
// request receives the error's text.
type Answer func(ctx context.Context, from string, method string, body []byte) ([]byte, error)

// Reply is one member's answer to [Cluster.AskAll].
type Reply struct {
	Member string
	Body   []byte
	Err    error // the same errors as from [Cluster.Ask]
}

// calls sends requests to single nodes and answers the requests of other nodes.
type calls struct {
	*shared
	answer Answer

	ctx       context.Context // ends when the cluster closes
	cancel    context.CancelFunc
	answering sync.WaitGroup
	busy      atomic.Int32 // how many requests this node is answering

	mu      sync.Mutex // guards pending
	pending map[uint64]chan proto.Reply
}

func newCalls(parts *shared, answer Answer) *calls {
	ctx, cancel := context.WithCancel(context.Background())
	return &calls{shared: parts, answer: answer, ctx: ctx, cancel: cancel, pending: map[uint64]chan proto.Reply{}}
}

// Ask sends a request to a live member and returns its answer. The member may be this node. Set a deadline on ctx, because
// Ask has no time limit of its own.
//
// Ask returns ErrUnreachable if no live member has this name, or if the network fails. If the member answers with an error,
// Ask returns ErrRefused with the text of this error. If ctx ends first, Ask returns the error of ctx.
func (c *Cluster) Ask(ctx context.Context, member, method string, body []byte) ([]byte, error) {
	return c.calls.ask(ctx, member, method, body, proto.ReplyStream)
}

// Inquire is like [Cluster.Ask], but the request may reach the member twice. Inquire is faster than Ask, because it needs
// no TCP connection.
func (c *Cluster) Inquire(ctx context.Context, member, method string, body []byte) ([]byte, error) {
	return c.calls.ask(ctx, member, method, body, proto.ReplyDatagram)
}

// AskAll sends the same request to all live members at once, this node included. It returns one reply for each member,
// sorted by name.
func (c *Cluster) AskAll(ctx context.Context, method string, body []byte) []Reply {
	var replies []Reply
	for _, m := range c.Members() {
		if m.Alive {
			replies = append(replies, Reply{Member: m.Name})
		}
	}
	var asking sync.WaitGroup
	for i := range replies {
		r := &replies[i]
		asking.Go(func() { r.Body, r.Err = c.calls.ask(ctx, r.Member, method, body, proto.ReplyStream) })
	}
	asking.Wait()
	return replies
}

func (c *calls) ask(ctx context.Context, member, method string, body []byte, path proto.ReplyPath) ([]byte, error) {
	if len(body) > maxCallBytes {
		return nil, fmt.Errorf("ask %s: the request has %d bytes, at most %d are allowed", member, len(body), maxCallBytes)
	}
	if member == c.self.Node {
		reply, err := c.serve(ctx, member, method, body)
		if err != nil {
			err = fmt.Errorf("ask %s: %w: %w", member, ErrRefused, err)
		}
		return reply, err
	}
	to := c.members.named(member)
	if to == nil {
		return nil, fmt.Errorf("ask %s: %w: no live member has this name", member, ErrUnreachable)
	}
	id := rand.Uint64() // random, so another node cannot guess the ID and send a false reply
	replied := make(chan proto.Reply, 1)
	c.mu.Lock()
	c.pending[id] = replied
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		delete(c.pending, id)
		c.mu.Unlock()
	}()
	failed := make(chan struct{}, 1)
	question := proto.Request{From: c.self, ID: id, Method: method, Body: body, Reply: path}
	inFlight := path == proto.ReplyDatagram && c.streams.sendDatagram(to, proto.EncodeMessage(question))
	question.Reply = proto.ReplyStream
	send := func() { c.streams.send(to, proto.EncodeMessage(question), func() { failed <- struct{}{} }) }
	if inFlight {
		defer time.AfterFunc(askAgain, send).Stop()
	} else {
		send()
	}
	select {
	case reply := <-replied:
		if reply.Error == ErrBusy.Error() {
			return nil, fmt.Errorf("ask %s: %w: %w", member, ErrRefused, ErrBusy)
		}
		if reply.Error != "" {
			return nil, fmt.Errorf("ask %s: %w: %s", member, ErrRefused, reply.Error)
		}
		return reply.Body, nil
	case <-failed:
		return nil, fmt.Errorf("ask %s: %w", member, ErrUnreachable)
	case <-ctx.Done():
		return nil, fmt.Errorf("ask %s: %w", member, ctx.Err())
	case <-c.ctx.Done():
		return nil, fmt.Errorf("ask %s: %w", member, ErrClosed)
	}
}

// receiveRequest answers a request in a new goroutine.
func (c *calls) receiveRequest(m proto.Request) {
	to := c.members.find(m.From)
	if to == nil {
		return
	}
	reply := func(body []byte, err error) {
		r := proto.Reply{From: c.self, ID: m.ID, Body: body}
		if err != nil {
			r.Body, r.Error = nil, err.Error()
		}
		message := proto.EncodeMessage(r)
		if m.Reply != proto.ReplyDatagram || !c.streams.sendDatagram(to, message) {
			c.streams.send(to, message, nil)
		}
	}
	if c.busy.Load() >= maxAnswers { // no other goroutine increases busy, so it cannot exceed maxAnswers
		reply(nil, ErrBusy)
		return
	}
	c.busy.Add(1)
	c.answering.Go(func() {
		defer c.busy.Add(-1)
		reply(c.serve(c.ctx, m.From.Node, m.Method, m.Body))
	})
}

// serve answers one request on this node. It handles requests with forgetMethod itself, and passes all other requests to
// the Answer function.
func (c *calls) serve(ctx context.Context, from, method string, body []byte) ([]byte, error) {
	switch {
	case method == forgetMethod:
		return c.forget(string(body))
	case c.answer == nil:
		return nil, errors.New("this node answers no requests")
	default:
		return c.answer(ctx, from, method, body)
	}
}

func (c *calls) receiveReply(m proto.Reply) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if replied, ok := c.pending[m.ID]; ok {
		select {
		case replied <- m:
		default: // the reply came twice
		}
	}
}

// close waits until no request is being answered. The receiver must have stopped.
func (c *calls) close() {
	c.cancel()
	c.answering.Wait()
}
