// Package couchbase tests the Couchbase driver over the real wire protocol, against the simulator in package cbnode.
package couchbase

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"
	"go.uber.org/goleak"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/store/storetest"
	"klatch/test/couchbase/cbnode"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction(cbnode.ClientLeak)) }

// maxWait is how long a test waits for an event.
const maxWait = 30 * time.Second

func startNode(t *testing.T, options cbnode.Options) *cbnode.Cluster {
	t.Helper()
	node, err := cbnode.Start(options)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		node.Close()
		if got := node.ExposedPasswords(); got > 0 {
			t.Errorf("the password crossed the network in clear %d times, want 0", got)
		}
	})
	return node
}

// options returns the options for a store on node, with the given URL query parameters.
func options(t *testing.T, node *cbnode.Cluster, parameters string) couchbase.Options {
	t.Helper()
	o, err := couchbase.ParseURL(node.URL() + "?" + parameters)
	if err != nil {
		t.Fatal(err)
	}
	o.User, o.Password = "Administrator", store.FixedPassword("password")
	return o
}

func open(t *testing.T, o couchbase.Options) *couchbase.Store {
	t.Helper()
	s, err := couchbase.Open(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { closeStore(t, s) })
	return s
}

func closeStore(t *testing.T, s *couchbase.Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Error(err)
	}
}

func key(id string) proto.Key { return proto.NewKey("t", proto.KindSession, id) }

func hourly(cas store.CAS) store.PutOptions { return store.PutOptions{CAS: cas, TTL: time.Hour} }

// slowMachine sets timeouts generous enough for a loaded test machine.
const slowMachine = "kv-timeout=10s&durable-timeout=10s&start-wait=20s"

// rounding is how long a record may outlive its TTL. The driver rounds up to whole seconds and adds one; the server's
// one-second resolution adds up to one more.
const rounding = 3 * time.Second

// A new bucket of the Enterprise Edition 8.0 has 128 vBuckets.
func TestConformance(t *testing.T) {
	t.Parallel()
	for _, vbuckets := range []int{64, 128} {
		t.Run(fmt.Sprint(vbuckets, " vBuckets"), func(t *testing.T) {
			if vbuckets != 64 {
				testkit.Integration(t)
			}
			t.Parallel()
			testConformance(t, vbuckets)
		})
	}
}

func testConformance(t *testing.T, vbuckets int) {
	start := time.Now() // only Advance moves the clock, because the suite reads records just before they expire
	var ahead atomic.Int64
	now := func() time.Time { return start.Add(time.Duration(ahead.Load())) }
	node := startNode(t, cbnode.Options{VBuckets: vbuckets, Now: now})
	storetest.Run(t, storetest.Harness{
		Open:     func(t *testing.T) store.Store { return open(t, options(t, node, slowMachine)) },
		Advance:  func(d time.Duration) { ahead.Add(int64(d)) },
		Rounding: rounding,
	})
}

func TestConformanceWithRealClock(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	storetest.Run(t, storetest.Harness{
		Open: func(t *testing.T) store.Store {
			return open(t, options(t, node, slowMachine+"&scope=suite&collection=records&durability=fast"))
		},
		Rounding: rounding,
	})
}

func TestOpenCreatesCollectionConcurrently(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	var opening sync.WaitGroup
	stores := make([]*couchbase.Store, 3)
	for i := range stores {
		opening.Go(func() {
			s, err := couchbase.Open(t.Context(), options(t, node, slowMachine+"&scope=klatch&collection=records"))
			if err != nil {
				t.Error(err)
				return
			}
			stores[i] = s
			testkit.WaitFor(t, maxWait, "ready", func() bool { return s.Writable(key("k")) == nil })
		})
	}
	opening.Wait()
	if t.Failed() {
		return
	}
	cas, err := stores[0].Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent))
	if err != nil {
		t.Fatal(err)
	}
	if rec, err := stores[2].Get(t.Context(), key("k")); err != nil || rec.CAS != cas {
		t.Errorf("Get from another store = %+v, %v, want CAS %d", rec, err, cas)
	}
	for _, s := range stores {
		closeStore(t, s)
	}
}

func TestOpenConnectsInBackground(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	node.Stop()
	began := time.Now()
	s := open(t, options(t, node, "start-wait=50ms"))
	if waited := time.Since(began); waited > maxWait/2 {
		t.Errorf("Open took %s, want less", waited)
	}
	if err := s.Writable(key("k")); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Writable = %v, want ErrUnavailable", err)
	}
	if _, err := s.Get(t.Context(), key("k")); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get = %v, want ErrUnavailable", err)
	}
	if _, err := s.Put(t.Context(), key("k"), nil, hourly(store.Any)); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Put = %v, want ErrUnavailable", err)
	}
	if err := node.Restart(); err != nil {
		t.Fatal(err)
	}
	back := time.Now()
	testkit.WaitFor(t, maxWait, "ready", func() bool { return s.Writable(key("k")) == nil })
	t.Logf("ready %s after the node appeared", time.Since(back))
	if _, err := s.Put(t.Context(), key("k"), []byte("v"), hourly(store.Absent)); err != nil {
		t.Error(err)
	}
}

func TestOpenWithUnresponsiveHost(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	s := open(t, couchbase.Options{
		Hosts: []string{listener.Addr().String()}, Bucket: "b", User: "u", Password: store.FixedPassword("p"),
		StartWait: 50 * time.Millisecond, ConnectTimeout: 200 * time.Millisecond,
	})
	if err := s.Writable(key("k")); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Writable = %v, want ErrUnavailable", err)
	}
}

func TestLineageReportsFailovers(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	node.SetLag(time.Hour, time.Hour)
	s := open(t, options(t, node, slowMachine+"&durability=fast"))
	write := func() {
		testkit.WaitFor(t, maxWait, "a write", func() bool {
			_, err := s.Put(t.Context(), key("a"), nil, store.PutOptions{TTL: time.Hour, Durability: store.Relaxed})
			return err == nil
		})
	}
	for lostWrites, want := range []store.Lineage{{Failovers: 1}, {Failovers: 2, Losses: 1}} {
		write()
		node.Sync()
		for range 10 * lostWrites {
			write()
		}
		node.Crash()
		if err := node.Restart(); err != nil {
			t.Fatal(err)
		}
		write()
		if got := s.Lineage(); got != want {
			t.Errorf("Lineage() = %+v, want %+v", got, want)
		}
	}
}

func TestLineageNeedsNoWrite(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	s := open(t, options(t, node, slowMachine))
	wantFailovers := func(what string, want uint64) {
		testkit.WaitFor(t, maxWait, what, func() bool {
			s.Diagnose() // follows the cluster map, as a node does
			return s.Lineage().Failovers == want
		})
	}
	probes := node.Requests(memd.CmdCollectionsGetID)
	testkit.WaitFor(t, maxWait, "several probes of each server", func() bool {
		return node.Requests(memd.CmdCollectionsGetID) > probes+9
	})
	wantFailovers("no failover", 0)

	node.Server(1).Crash()
	testkit.WaitFor(t, maxWait, "the outage", func() bool { return s.Diagnose().Partial != "" })
	if err := node.Server(1).Restart(); err != nil {
		t.Fatal(err)
	}
	wantFailovers("the restart", 1)

	node.Server(2).FailOver()
	wantFailovers("the failover", 2)
}

func TestNewConnectionsUseCurrentCredentials(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{TLS: true})
	var password atomic.Value
	password.Store("password")
	o := options(t, node, "start-wait=20s")
	o.Password = func() string { return password.Load().(string) }
	o.CAFile = filepath.Join(t.TempDir(), "ca.pem")
	trust := func(cluster *cbnode.Cluster) {
		if err := os.WriteFile(o.CAFile, cluster.CertificatePEM(), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	trust(node)
	s := open(t, o)
	put := func() error {
		_, err := s.Put(t.Context(), key("a"), nil, hourly(store.Any))
		return err
	}

	trust(startNode(t, cbnode.Options{TLS: true}))
	testkit.Eventually(t, maxWait, func() error {
		node.Disconnect() // each time, because a dial may have read the file before the change
		if got := fmt.Sprint(put()); !strings.Contains(got, "certificate") {
			return fmt.Errorf("Put = %s, want an untrusted certificate", got)
		}
		return nil
	})

	node.SetPassword("new")
	password.Store("new")
	trust(node)
	testkit.Eventually(t, maxWait, put)
}
