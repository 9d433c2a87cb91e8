// Package remote is the client half of the embedded store. It finds the etcd members that run in other nodes and
// follows them as they change. It also has what clients and members share: the state protocol, and TLS on the gossip
// port. It must not import the etcd server, which package embedded adds.
package remote

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"klatch/internal/platform/atomicfile"
	"klatch/internal/telemetry/health"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/etcd"
)

// Entries of a node's directory that both clients and members use.
const (
	// MemberName is the directory that holds the member data.
	MemberName = "etcd"
	// MarkName is the file that makes a node bootstrap a new cluster. It contains its own inode number, so that a
	// copy of the directory bootstraps nothing.
	MarkName = "founds-cluster"
	// MembersFile is the file with the last known addresses of the members, for commands and for the next start.
	MembersFile = "members"
)

const (
	// OpenTimeout bounds how long Open waits for the store. After that, calls return store.ErrUnavailable until it is
	// found.
	OpenTimeout = 2 * time.Second
	// FindTimeout is how long a node looks for its cluster before it reports a problem.
	FindTimeout = 3 * time.Second
	// maxGossiped limits how many gossip members one search contacts. During an outage, all nodes search every second.
	maxGossiped = 8
)

// Client accesses the members on other nodes. Its owner calls Find and Connect periodically. The methods that
// find members or change the connection (Find, Candidates, Learn, Connect, TryConnect, Attach, Use, Remote and
// Disconnect) must be called from that one goroutine; the others are safe for concurrent use.
type Client struct {
	*etcd.Store
	Network *Network

	dir      string
	peering  *embedding.Peering
	logger   *zap.Logger
	peers    atomic.Pointer[[]Peer] // last known membership
	used     atomic.Int64           // see State.Used
	fullness atomic.Uint64          // the bits of a float64; see Fullness
	full     atomic.Bool            // there is no room for new sessions and documents
	noDisk   atomic.Bool            // a member needed for quorum has a full disk
	remote   *clientv3.Client       // nil while disconnected
	saved    []string               // the addresses in MembersFile
	unsaved  bool                   // the last attempt to write that file failed

	handover bool // Find returned only departing voters

	seen      atomic.Pointer[map[uint64]uint64] // see State.Seen
	positions atomic.Pointer[positions]         // at the last poll

	routing routing
}

// NewClient returns a client that is not connected yet. Close its Store and its Network after use.
func NewClient(dir string, peering *embedding.Peering, opts store.OpenOptions) *Client {
	c := &Client{
		Network: NewNetwork(peering.Secrets),
		dir:     dir, peering: peering, logger: opts.Logger, saved: ReadMembers(dir),
	}
	c.Store = etcd.New(etcd.Options{
		Now: opts.Now, Clocks: opts.Clocks, Logger: opts.Logger, Meter: &c.routing.meter, Fullness: c.Fullness,
	})
	return c
}

// ReadMembers returns the addresses in the file MembersFile, if it is readable. They are only hints.
func ReadMembers(dir string) []string {
	text, _ := os.ReadFile(filepath.Join(dir, MembersFile)) // Learn rewrites it
	return strings.Fields(string(text))
}

// Find looks for the members. It returns the addresses of the voters that reply, and the most up-to-date state, whose
// Member is 0 if no member replies. It omits voters that are leaving, unless all are.
func (c *Client) Find(ctx context.Context) (voters []string, newest State) {
	states := c.Network.States(ctx, c.Others(c.KnownPeers()))
	if _, led := Best(states); !led {
		maps.Copy(states, c.Network.States(ctx, c.Candidates(ctx)))
		var more []string // members that are not among the candidates
		for _, state := range states {
			for _, address := range c.Others(state.Peers) {
				if _, replied := states[address]; !replied && !slices.Contains(more, address) {
					more = append(more, address)
				}
			}
		}
		maps.Copy(states, c.Network.States(ctx, more))
	}
	c.Observe(states)
	c.explain(states)
	newest, _ = Best(states)
	var leaving []string
	for _, p := range newest.Peers {
		switch state := states[p.Address]; {
		case p.Learner || state.Member != p.ID:
		case state.Leaving:
			leaving = append(leaving, p.Address)
		default:
			voters = append(voters, p.Address)
		}
	}
	c.handover = len(voters) == 0 && len(leaving) > 0
	if c.handover {
		voters = leaving
	}
	slices.Sort(voters)
	return voters, newest
}

// explain makes the store's timeouts say why no node has replied, if none has.
func (c *Client) explain(states map[string]State) {
	var cause error
	if failure := c.Network.failure.Load(); failure != nil && len(states) == 0 {
		cause = fmt.Errorf("no node of this cluster replies: %w", *failure)
		if _, ok := errors.AsType[*tls.CertificateVerificationError](cause); ok {
			cause = fmt.Errorf("no node with this cluster's secret replies: %w", *failure)
		}
	}
	c.SetCause(cause)
}

// FindInterval returns the time until the next call of Find. It is short while all voters in use are leaving.
func (c *Client) FindInterval() time.Duration {
	if c.handover {
		return followInterval / 10
	}
	return followInterval
}

// Candidates returns the addresses of nodes that may know the members. The seeds are not enough: after a blue/green
// deployment they may name only nodes that have left.
func (c *Client) Candidates(ctx context.Context) []string {
	var gossiped []string
	if c.peering.Gossiped != nil {
		gossiped = slices.Clone(c.peering.Gossiped())
		rand.Shuffle(len(gossiped), func(i, j int) { gossiped[i], gossiped[j] = gossiped[j], gossiped[i] })
		gossiped = gossiped[:min(len(gossiped), maxGossiped)]
	}
	saved := c.saved
	if c.peering.Listener == nil { // a command; the node rewrites the file soon after it restarts at a new address
		saved = ReadMembers(c.dir)
	}
	// The seeds are last, because the name of a node that has left may take the whole timeout to resolve.
	return Resolve(ctx, slices.Concat(gossiped, saved, c.peering.Seeds), c.peering.Address)
}

// KnownPeers returns the last known membership. The caller must not modify the result.
func (c *Client) KnownPeers() []Peer {
	if known := c.peers.Load(); known != nil {
		return *known
	}
	return nil
}

// Voters implements store.Peered.
func (c *Client) Voters() (names []string) {
	for _, p := range c.KnownPeers() {
		if !p.Learner {
			names = append(names, p.Name)
		}
	}
	return names
}

// SetPeers sets the result of KnownPeers.
func (c *Client) SetPeers(peers []Peer) { c.peers.Store(&peers) }

// Learn is like SetPeers. In a node, it also saves the addresses to the file MembersFile if they have changed.
func (c *Client) Learn(peers []Peer) {
	c.SetPeers(peers)
	addresses := Addresses(peers)
	if c.peering.Listener == nil || len(peers) == 0 || slices.Equal(addresses, c.saved) && !c.unsaved {
		return
	}
	c.saved = addresses
	path := filepath.Join(c.dir, MembersFile)
	text := []byte(strings.Join(addresses, "\n") + "\n")
	err := errors.Join(atomicfile.MkdirAll(c.dir, 0o700), atomicfile.WriteFile(path, text, 0o600))
	if err != nil && !c.unsaved {
		c.logger.Warn("cannot save the addresses of the members: commands on this machine may not find the store",
			zap.Error(err))
	}
	c.unsaved = err != nil
}

// Seen returns the value for State.Seen. The caller must not modify it.
func (c *Client) Seen() map[uint64]uint64 {
	if seen := c.seen.Load(); seen != nil {
		return *seen
	}
	return nil
}

// observeProgress records how far the members have applied the log. It drops those that have left the store.
func (c *Client) observeProgress(states map[string]State) {
	before := c.Seen()
	seen := map[uint64]uint64{}
	for _, p := range c.KnownPeers() {
		seen[p.ID] = before[p.ID]
	}
	for _, state := range states {
		if state.Member != 0 {
			seen[state.Member] = max(before[state.Member], state.Applied)
		}
	}
	c.seen.Store(&seen)
}

// Others returns the sorted addresses of all peers except this node.
func (c *Client) Others(peers []Peer) []string {
	return Addresses(peers, func(p Peer) bool { return p.Address != c.peering.Address })
}

// Connect points the store at the given voters.
func (c *Client) Connect(voters []string) (err error) {
	if c.remote != nil {
		if !slices.Equal(c.remote.Endpoints(), voters) {
			c.remote.SetEndpoints(voters...)
		}
		return nil
	}
	if c.remote, err = c.Network.Connect(voters, Quiet(c.logger)); err == nil {
		// A gRPC connection that leaves the idle state reads the endpoints without synchronizing with SetEndpoints
		// (etcd 3.7.4). So leave it now, rather than in the first request.
		c.remote.ActiveConnection().Connect()
		c.Attach(c.remote, nil)
	}
	return err
}

// TryConnect is like Connect, but logs the error and reports whether it succeeded. It does nothing without voters.
func (c *Client) TryConnect(voters []string) bool {
	if len(voters) == 0 {
		return false
	}
	err := c.Connect(voters)
	if err != nil {
		c.logger.Error("cannot connect to the store", zap.Error(err))
	}
	return err == nil
}

// Attach is like Use, and also clears the problems of a node that waits for its store.
func (c *Client) Attach(client *clientv3.Client, leaderChanged func() <-chan struct{}) {
	c.Use(client, leaderChanged)
	c.SetCause(nil)
	c.peering.Problems.Set(health.StoreWaiting, "")
	c.peering.Problems.Set(health.Bootstrapping, "")
	c.peering.Problems.Set(health.OtherCluster, "")
}

// Remote returns the etcd client that Connect has created, or nil.
func (c *Client) Remote() *clientv3.Client { return c.remote }

// Disconnect closes the etcd client that Connect has created.
func (c *Client) Disconnect() {
	if c.remote != nil {
		if c.routing.client == c.remote { // otherwise the store has switched to the local member
			c.stopRouting()
		}
		c.remote.Close()
		c.remote = nil
	}
}
