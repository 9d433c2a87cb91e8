package remote

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/store"
	"klatch/store/embedding"
)

// followInterval is how often a client refreshes its list of voters.
const followInterval = time.Second

// conn is the store of a node that never holds data.
type conn struct {
	*Client
	listener  *Listener
	stop      context.CancelFunc
	following sync.WaitGroup
}

var (
	_ store.Describer = (*conn)(nil)
	_ store.Peered    = (*conn)(nil)
)

// optIn explains how a program opts in to holding data.
const optIn = `to hold data in this program, add import _ "klatch/store/embedded"`

// OpenClient is the Opener of a program without package embedded. It returns store.ErrInvalid if dir belongs to a
// member, or if there are no seeds.
func OpenClient(ctx context.Context, dir string, p *embedding.Peering, opts store.OpenOptions) (store.Conn, error) {
	for _, name := range []string{MemberName, MemberName + ".recovering", MarkName} {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
			return nil, fmt.Errorf("%w: this program is a client of the store, but %s belongs to a node that holds "+
				"data (it contains %s): use a directory with only the file secret; %s",
				store.ErrInvalid, dir, name, optIn)
		}
	}
	if p == nil || len(p.Seeds) == 0 {
		return nil, fmt.Errorf("%w: this program is a client of the store: "+
			"name the nodes that hold the data in --join (in Go, Config.Join); %s", store.ErrInvalid, optIn)
	}
	if len(p.Bootstrap) > 0 {
		return nil, fmt.Errorf("%w: this program is a client of the store: remove store.bootstrap; %s",
			store.ErrInvalid, optIn)
	}
	c := &conn{Client: NewClient(dir, p, opts)}
	c.listener = Listen(c.peering.Listener, c.peering.Secrets, func() State {
		peers := c.KnownPeers()
		return State{Node: p.Node, Address: p.Address, Peers: peers, Joined: len(peers) > 0, Seen: c.Seen()}
	})
	following, stop := context.WithCancel(context.Background())
	c.stop = stop
	found := make(chan struct{})
	c.following.Go(func() { c.follow(following, sync.OnceFunc(func() { close(found) })) })
	select {
	case <-found:
	case <-time.After(OpenTimeout):
	case <-ctx.Done():
	}
	return c, nil
}

// follow keeps the client connected to the current voters until ctx is done. It calls found whenever it is connected.
func (c *conn) follow(ctx context.Context, found func()) {
	defer c.Disconnect()
	for began := time.Now(); ctx.Err() == nil; _ = clock.Sleep(ctx, c.FindInterval()) {
		voters, newest := c.Find(ctx)
		if newest.Member != 0 {
			c.Learn(newest.Peers)
		}
		if c.TryConnect(voters) {
			found()
		}
		if !c.Connected() && time.Since(began) > FindTimeout {
			c.peering.Problems.Set(health.StoreWaiting, "this node "+c.waitsFor())
		}
	}
}

func (c *conn) waitsFor() string {
	return "is a client and waits for the nodes that hold the data: " + strings.Join(c.peering.Seeds, ", ")
}

// Describe implements store.Describer. The members report which failures the store survives.
func (c *conn) Describe(context.Context) string {
	if !c.Connected() {
		return "This node " + c.waitsFor() + "."
	}
	return "The data is on " + strings.Join(Names(c.KnownPeers()), ", ") + ". This node is a client."
}

// RemoveMember implements store.Peered.
func (c *conn) RemoveMember(_ context.Context, node string) (bool, error) {
	return false, c.CheckRemoval(node)
}

// CheckRemoval implements embedding.RemovalChecker. A client cannot change the membership.
func (c *conn) CheckRemoval(node string) error {
	if slices.ContainsFunc(c.KnownPeers(), func(p Peer) bool { return p.Name == node }) {
		return &store.RefusedError{
			Reason: fmt.Sprintf("this node is a client, and %s holds data: run klatch members remove %[1]s on a server",
				node),
			Cause: errors.ErrUnsupported,
		}
	}
	return nil
}

// Measure implements store.Peered.
func (c *conn) Measure() (store.Measures, bool) { return store.Measures{}, false }

// Restarting implements store.Peered. A client picks up new secrets without a restart.
func (c *conn) Restarting() bool { return false }

// Close implements store.Conn.
func (c *conn) Close() error {
	err := c.Store.Close()
	c.stop()
	c.following.Wait()
	c.listener.Close()
	c.Network.Close()
	return err
}
