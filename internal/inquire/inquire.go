// Package inquire lets a part of a node ask the same part of other nodes for something that may take a while there. The other node
// answers at once, and can deliver the rest later.
package inquire

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"klatch/cluster"
	"klatch/internal/sys/clock"
)

// Peers are the nodes of the cluster.
type Peers interface {
	// Ready returns the names of the members that serve requests, including this node.
	Ready() []string
	// Ask sends a request to a member, which may be this node, and returns the answer.
	Ask(ctx context.Context, member, method string, body []byte) ([]byte, error)
}

const (
	// busyPause is how long to wait before a busy node is asked again.
	busyPause = 3 * time.Millisecond
	// silentTime is the pause after a node did not answer. Until its end, the node is not asked again.
	silentTime = time.Second
	// maxMessages is the largest number of messages in transit to one node. If there were more, the bus would drop some of
	// them, even answers.
	maxMessages = 3
)

// Client asks other nodes. It is safe for concurrent use.
type Client struct {
	peers    Peers
	patience time.Duration
	now      func() time.Time

	mu         sync.Mutex               // guards all fields below
	silent     map[string]time.Time     // nodes that did not answer, and until when they are not asked
	deliveries map[uint64]chan []byte   // replies that other nodes will deliver, by number
	slots      map[string]chan struct{} // by node; each channel holds one element for each message in transit
	last       uint64                   // the number of the last delivery
}

// New returns a client that waits up to patience for the answer to a question. now is its clock.
func New(peers Peers, patience time.Duration, now func() time.Time) *Client {
	return &Client{
		peers: peers, patience: patience, now: now,
		last:   rand.Uint64() >> 1, // a reply for an earlier process with this name may still arrive
		silent: map[string]time.Time{}, deliveries: map[uint64]chan []byte{}, slots: map[string]chan struct{}{},
	}
}

// Expect prepares for a reply that comes later. It returns the number of the reply, which the other node needs, and the channel on
// which the reply will arrive. Call End when the reply is no longer needed.
func (c *Client) Expect() (number uint64, delivered <-chan []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.last++
	reply := make(chan []byte, 1)
	c.deliveries[c.last] = reply
	return c.last, reply
}

// End ignores a reply that has not arrived yet.
func (c *Client) End(number uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.deliveries, number)
}

// Deliver hands a reply to the goroutine that expects it.
func (c *Client) Deliver(number uint64, reply []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if waiting, ok := c.deliveries[number]; ok {
		select {
		case waiting <- reply:
		default: // a duplicate
		}
	}
}

var (
	errSilent      = errors.New("the node has not answered lately")
	errTooManySent = errors.New("too many messages are in transit to the node")
)

// Ask sends a question and returns the answer. It fails if the answer does not come in time, or if the node has not
// answered an earlier question of the last second.
func (c *Client) Ask(ctx context.Context, node, method string, body []byte) ([]byte, error) {
	c.mu.Lock()
	silent := c.now().Before(c.silent[node])
	c.mu.Unlock()
	if silent {
		return nil, errSilent
	}
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	answer, err := c.Send(ctx, node, method, body)
	for errors.Is(err, cluster.ErrBusy) && clock.Sleep(ctx, busyPause) == nil {
		answer, err = c.Send(ctx, node, method, body)
	}
	if err != nil && !errors.Is(err, cluster.ErrRefused) && !errors.Is(err, errTooManySent) { // a node that refuses is alive
		c.mu.Lock()
		c.silent[node] = c.now().Add(silentTime)
		c.mu.Unlock()
	}
	return answer, err
}

// Send sends a message to a node and returns the answer. It waits while too many messages are in transit to the node.
func (c *Client) Send(ctx context.Context, node, method string, body []byte) ([]byte, error) {
	slots := c.slotsOf(node)
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		return c.peers.Ask(ctx, node, method, body)
	case <-ctx.Done():
		return nil, errTooManySent
	}
}

func (c *Client) slotsOf(node string) chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slots[node] == nil {
		c.slots[node] = make(chan struct{}, maxMessages)
	}
	return c.slots[node]
}
