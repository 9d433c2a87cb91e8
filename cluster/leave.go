package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
)

const (
	// leaveTimeout limits the time that Leave takes.
	leaveTimeout = 3 * time.Second
	// leaveRepeats is how many times a leaving node sends proto.Leave, because a datagram may be lost.
	leaveRepeats = 2
	// leavePause is the pause after each proto.Leave. During the pause, members can ask for batches that they have missed.
	// The pause also makes proto.Leave arrive before memberlist's own leave notice. If memberlist's notice arrived first,
	// the members would treat this node as vanished.
	leavePause = 30 * time.Millisecond
	// noticeTries is how many times memberlist's leave notice is sent to a member that does not answer.
	noticeTries = 2
)

// Leave sends the queued news, tells the members that this node leaves, and closes the cluster. It takes at most three
// seconds, or until ctx ends. Leave always closes the cluster. It returns an error if some members may not have received
// the notice. Several members can leave at the same time without waiting for each other.
func (c *Cluster) Leave(ctx context.Context) error {
	c.leave.Lock()
	defer c.leave.Unlock()
	if !c.close() {
		return ErrClosed
	}
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	c.endSearch()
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

// endMembership sends memberlist's leave notice to all members. memberlist's own Leave would wait until it has gossiped the
// notice several times, and this fails if the other members leave too. So endMembership lets Leave only queue the notice,
// and then pings each member. The notice travels with the ping. The answer to the ping shows that the notice has arrived. If
// a member does not answer, other members pass the notice on to it.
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

// Close stops the bus and the membership. It sends nothing, so for the other members this node has crashed. It waits until
// all goroutines have ended.
func (c *Cluster) Close() error {
	c.leave.Lock()
	defer c.leave.Unlock()
	if !c.close() {
		return nil
	}
	c.endSearch()
	return c.stop()
}

// close marks the cluster as closed. It reports false if the cluster was closed before.
func (c *Cluster) close() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first := !c.closed
	c.closed = true
	return first
}

func (c *Cluster) endSearch() {
	c.stopSearch()
	c.searching.Wait()
	c.joins.Wait()
}

func (c *Cluster) stop() error {
	c.livenessConns.close()
	close(c.stopWorkers)
	c.working.Wait()
	c.calls.close()
	c.streams.tasks.Close()
	err := errors.Join(c.memberlist.Shutdown(), c.closeSocket())
	c.memberLog.closed.Store(true)
	return err
}

func (c *Cluster) closeSocket() error {
	if c.socket == nil {
		return nil
	}
	return c.socket.Close()
}
