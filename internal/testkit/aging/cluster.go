package aging

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/secret"
	"klatch/internal/testkit/netsim"
	"klatch/internal/testkit/simstore"
	"klatch/server"
)

// cluster is three nodes on a simulated network. The first never restarts, so it keeps whatever it leaks.
type cluster struct {
	t          *testing.T
	bridge     *bridge
	network    *netsim.Network
	secretFile string
	members    [3]*member
	restarts   int
	roundBegan time.Time    // by the nodes' clock
	skipped    atomic.Int64 // nanoseconds by which that clock has jumped
}

// member is one run of a Go program that also serves the HTTP API.
type member struct {
	*klatch.Node
	api    http.Handler
	prices *klatch.Cache[int, int]
	addr   netip.AddrPort
	conn   *conn
}

func startCluster(t *testing.T, b *bridge) *cluster {
	c := &cluster{t: t, bridge: b, network: netsim.New(netsim.Options{}), roundBegan: time.Now()}
	c.secretFile = filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(c.secretFile, []byte(secret.New().Encode()), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.close)
	for i := range c.members {
		c.members[i] = c.start(nodeName(i), netsim.Addr(i+1))
	}
	return c
}

func nodeName(number int) string { return fmt.Sprintf("node-%02d", number) }

func (c *cluster) now() time.Time { return time.Now().Add(time.Duration(c.skipped.Load())) }

func (c *cluster) start(name string, addr netip.AddrPort) *member {
	m := &member{addr: addr, conn: &conn{bridge: c.bridge}}
	transport, err := c.network.Transport(addr)
	if err != nil {
		c.t.Fatal(err)
	}
	cfg := config.Default()
	cfg.Name = name
	cfg.Application = true
	cfg.HTTP = ""
	cfg.Admin = ""
	cfg.Gossip = addr.String()
	cfg.Join = []string{netsim.Addr(1).String()}
	cfg.Transport = transport
	cfg.SecretFile = c.secretFile
	cfg.Store = simstore.URL(c.t, m.conn)
	cfg.Now = c.now
	cfg.DrainGrace = 0
	cfg.Session.Idle = sessionLifetime
	// These budgets are as small as the traffic, so that they are used up within days.
	cfg.Near.MaxBytes = 256 << 10
	cfg.MaxTimers = 200

	servers := server.New(server.Options{})
	started, err := node.Start(context.Background(), cfg, node.ServersOf(servers), "test", zap.NewNop())
	if err != nil {
		c.t.Fatal(err)
	}
	m.Node = node.Facade(started).(*klatch.Node)
	m.api = servers.API(func(*http.Request) bool { return true })
	m.prices = newPrices(m.Node)
	return m
}

// restartOne restarts a node. Two in three crash, and three in four return with a new name and address, as the pods of
// a Deployment do.
func (c *cluster) restartOne() {
	c.restarts++
	old := c.members[1]
	c.members[1] = c.members[2]
	if c.restarts%3 != 0 {
		c.crash(old)
	} else if err := old.Close(); err != nil {
		c.t.Fatal(err)
	}
	if c.restarts%4 == 0 {
		c.members[2] = c.start(old.Name(), old.addr)
	} else {
		number := len(c.members) + c.restarts
		c.members[2] = c.start(nodeName(number), netsim.Addr(number))
	}
	c.awaitReady()
}

func (c *cluster) crash(m *member) {
	m.conn.closed.Store(true)
	c.network.Crash(m.addr)
	_ = m.Close() // fails without store and network
}

// skipToNextRound moves all clocks to the start of the next round.
func (c *cluster) skipToNextRound() {
	synctest.Wait() // a store operation in flight would seem to take hours, and its node would start to probe the store
	roundLength := 24 * time.Hour / time.Duration(roundsPerDay())
	c.roundBegan = c.roundBegan.Add(roundLength)
	c.skipped.Store(int64(time.Until(c.roundBegan)))
	c.bridge.outside(func() { c.bridge.db.Advance(roundLength) })
	// For five seconds, each node assumes that only its own clock has jumped, and refuses to judge deadlines. Readiness
	// does not always show that: just after a restart, a node may know too few clocks to be outvoted.
	time.Sleep(6 * time.Second)
	c.awaitReady()
}

func (c *cluster) awaitReady() {
	began := time.Now()
	for _, m := range c.members {
		for !m.Ready() {
			if time.Since(began) > time.Minute {
				c.t.Fatalf("%s is not ready after a minute", m.Name())
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
}

func (c *cluster) close() {
	for _, m := range c.members {
		if m != nil {
			c.crash(m)
		}
	}
	c.network.Close()
	time.Sleep(time.Minute) // until memberlist's goroutines have exited
}
