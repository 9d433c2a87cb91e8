package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// leaveTimeout bounds the duration of Leave.
	leaveTimeout = 3 * time.Second
	// noticeTries is how many times memberlist's leave notice is sent to an unresponsive member.
	noticeTries = 2
)

// Leave flushes queued notifications, announces this node's departure and closes the cluster. It returns within three
// seconds, or when ctx is done. The cluster is always closed; an error means that some members may have missed the
// announcement. Members can leave concurrently without waiting for each other.
func (c *Cluster) Leave(ctx context.Context) error {
	c.leave.Lock()
	defer c.leave.Unlock()
	if c.closed() {
		return ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	c.endJoins()
	c.peerStreams.endMessages(ctx)
	err := c.announceLeave(ctx)
	if err != nil {
		err = fmt.Errorf("leave: some members may not know yet that this node has left: %w", err)
	}
	return errors.Join(err, c.stop())
}

// announceLeave sends proto.Leave and then memberlist's own notice. A member that got the notice first would treat this
// node as failed, so announceLeave waits for the acknowledgements in between.
func (c *Cluster) announceLeave(ctx context.Context) error {
	w := newWaiter()
	c.broadcaster.queueLeave(w)
	select {
	case <-w.done:
	case <-time.After(confirmWithin):
	case <-ctx.Done():
		return ctx.Err()
	}
	return c.endMembership(ctx)
}

// endMembership delivers memberlist's leave notice to all members. memberlist.Leave would wait until the notice has
// been gossiped several times, which fails if the other members are leaving too, and is slow in a large cluster
// (https://github.com/hashicorp/consul/issues/8435). Instead, the notice is only queued and then piggybacked on a ping
// to each member, whose ack confirms delivery. Unresponsive members get it through gossip.
func (c *Cluster) endMembership(ctx context.Context) error {
	_ = c.memberlist.Leave(time.Nanosecond) // an error only means that the notice has not been sent yet
	for range noticeTries {
		var silent atomic.Bool
		var pings sync.WaitGroup
		for _, peer := range c.members.live() {
			if c.senders.left(peer.sender) || c.health.isSilent(peer.sender) {
				continue
			}
			pings.Go(func() {
				if _, err := c.memberlist.Ping(peer.node.Name, net.UDPAddrFromAddrPort(peer.address())); err != nil {
					silent.Store(true)
				}
			})
		}
		pings.Wait()
		if !silent.Load() || ctx.Err() != nil {
			break
		}
	}
	return ctx.Err()
}

// Close stops the bus and membership without notifying the other members, to which it looks like a crash. It waits for
// all goroutines to exit.
func (c *Cluster) Close() error {
	c.leave.Lock()
	defer c.leave.Unlock()
	if c.closed() {
		return nil
	}
	c.endJoins()
	return c.stop()
}

// closed reports whether Leave or Close has been called.
func (c *Cluster) closed() bool { return c.joining.Err() != nil }

// endJoins stops keepJoining, waits for the joins in flight, and prevents new ones.
func (c *Cluster) endJoins() {
	c.stopJoining()
	c.joins.Close()
}

func (c *Cluster) stop() error {
	close(c.stopWorkers)
	c.working.Wait()
	c.calls.close()
	c.conns.cancel()
	c.peerStreams.close()
	c.conns.tasks.Close()    // includes the inbound streams
	if c.memberlist == nil { // never started
		return nil
	}
	err := c.memberlist.Shutdown()
	c.memberLog.closed.Store(true)
	return err
}
