package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
)

const (
	// leaveTimeout bounds the duration of Leave.
	leaveTimeout = 3 * time.Second
	// leaveRepeats is how many times proto.Leave is sent, in case a datagram is lost.
	leaveRepeats = 2
	// leavePause is the delay after each proto.Leave. It lets members request missed batches, and lets proto.Leave
	// arrive before memberlist's own leave notice; otherwise they would treat this node as failed.
	leavePause = 30 * time.Millisecond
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
	err := c.announceLeave(ctx)
	if err != nil {
		err = fmt.Errorf("leave: some members may not know yet that this node has left: %w", err)
	}
	return errors.Join(err, c.stop())
}

func (c *Cluster) announceLeave(ctx context.Context) error {
	for range leaveRepeats {
		if err := c.broadcaster.sendLeave(ctx); err != nil || len(c.members.live()) == 0 {
			return err
		}
		if err := clock.Sleep(ctx, leavePause); err != nil {
			return err
		}
	}
	return c.endMembership(ctx)
}

// endMembership delivers memberlist's leave notice to all members. memberlist.Leave would wait until the notice has
// been gossiped several times, which fails if the other members are leaving too. Instead, the notice is only queued and
// then piggybacked on a ping to each member, whose ack confirms delivery. Unresponsive members get it through gossip.
func (c *Cluster) endMembership(ctx context.Context) error {
	_ = c.memberlist.Leave(time.Nanosecond) // an error only means that the notice has not been sent yet
	for range noticeTries {
		var silent atomic.Bool
		var pings sync.WaitGroup
		for _, peer := range c.members.live() {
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
	c.livenessConns.close()
	c.peerStreams.close()
	close(c.stopWorkers)
	c.working.Wait()
	c.calls.close()
	c.streams.tasks.Close()
	err := c.memberlist.Shutdown()
	c.memberLog.closed.Store(true)
	return err
}
