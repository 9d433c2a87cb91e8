//go:build e2e

package couchbase

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/store/storetest"
	"klatch/test/couchbase/cbnode"
)

// TestServer is make test-couchbase. It runs the conformance suite and the session scenarios on the server whose URL is
// in COUCHBASE. That server may hold other data, so the tests reach it only through a sandbox.
func TestServer(t *testing.T) {
	box := &sandbox{prefix: storetest.KeyPrefix + strings.ToLower(rand.Text()[:12]) + "-"}
	if url := os.Getenv("COUCHBASE"); url == "simulated" {
		box.options = simulatedServer(t)
	} else {
		box.options = realServer(t, url)
	}
	// The first connection reports a misconfiguration once, and outlives the others in order to clean up.
	s := open(t, box.options)
	if err := s.Writable(key("k")); err != nil {
		t.Fatalf("cannot reach the server in COUCHBASE: %v", err)
	}
	t.Cleanup(func() { box.clean(t, s) })

	_, scanErr := s.Count(t.Context(), box.confine(key("any")))
	t.Run("RangeScans", func(t *testing.T) {
		if errors.Is(scanErr, errors.ErrUnsupported) {
			testkit.Unavailable(t, scanErr.Error())
		} else if scanErr != nil {
			t.Errorf("Count() = %v, want nil", scanErr)
		}
	})
	t.Run("Conformance", func(t *testing.T) {
		// SCRAM hashes the password for each connection. Many stores at once would all exceed their connect-timeout.
		var opening sync.Mutex
		storetest.Run(t, storetest.Harness{
			Open: func(t *testing.T) store.Store {
				opening.Lock()
				defer opening.Unlock()
				conn := sandboxed{open(t, box.options), box}
				if errors.Is(scanErr, errors.ErrUnsupported) {
					return conn
				}
				return &listing{sandboxed: conn, lister: s}
			},
			Rounding: rounding,
		})
	})
	t.Run("Sessions", func(t *testing.T) {
		store.Register("sandbox", func(string) (store.Connector, error) { return box, nil })
		runSessionScenarios(t, box.String())
	})
}

// realServer returns the options for url, with the credentials that klatch serve would read from the environment.
func realServer(t *testing.T, url string) couchbase.Options {
	o, err := couchbase.ParseURL(url)
	if err != nil {
		t.Fatalf("COUCHBASE: %v", err)
	}
	o.User, o.Password = os.Getenv("KLATCH_STORE_USER"), store.FixedPassword(os.Getenv("KLATCH_STORE_PASSWORD"))
	if path := os.Getenv("KLATCH_STORE_PASSWORD_FILE"); path != "" {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatalf("KLATCH_STORE_PASSWORD_FILE must be an absolute path to a readable file: %v", err)
		}
		o.Password = store.FixedPassword(strings.TrimRight(string(text), "\r\n"))
	}
	// The suite writes records of 20 MiB, which take longer than the default timeouts on a slow link.
	o.KVTimeout, o.DurableTimeout = cmp.Or(o.KVTimeout, 10*time.Second), cmp.Or(o.DurableTimeout, 10*time.Second)
	// The driver creates a missing collection only after a read of it has timed out.
	o.StartWait = cmp.Or(o.StartWait, 3*o.KVTimeout)
	return o
}

// simulatedServer starts a server that fails the test unless the sandbox keeps its promises: no request concerns other
// data, and only transaction records are left behind.
func simulatedServer(t *testing.T) couchbase.Options {
	var commits sync.Map // of proto.Key
	node := startNode(t, cbnode.Options{Hook: func(r cbnode.Request) cbnode.Action {
		isProbe := strings.HasPrefix(r.Key, "klatch-probe/")
		concernsData := r.Reads() || r.Writes()
		if concernsData && !isProbe && !strings.HasPrefix(r.Key, storetest.KeyPrefix) {
			t.Errorf("%s of %q, want only keys that start with %s", r.Command.Name(), r.Key, storetest.KeyPrefix)
		}
		if key, err := proto.ParseKey(r.Key); err == nil && key.Kind == proto.KindCommit {
			commits.Store(key, true)
		}
		return cbnode.Action{}
	}})
	t.Setenv("KLATCH_STORE_USER", "Administrator")
	t.Setenv("KLATCH_STORE_PASSWORD", "password")
	o := realServer(t, node.URL())
	s := open(t, o)
	t.Cleanup(func() {
		for key := range commits.Range {
			_ = s.Delete(context.Background(), key.(proto.Key), store.Any) // most no longer exist
		}
		if left := node.Documents(); left > 0 {
			t.Errorf("%d documents were left behind, want 0", left)
		}
	})
	return o
}

// sandbox confines its connections to keys that start with storetest.KeyPrefix, and remembers what they write. Nodes on
// it therefore form a cluster of their own, even if another one uses the same collection.
type sandbox struct {
	options couchbase.Options
	prefix  string   // for the keys of nodes; those of the conformance suite are unique already
	written sync.Map // of proto.Key
}

func (*sandbox) String() string { return "sandbox:" }

// Servers makes the nodes discover each other through the store, but gossip only on loopback.
func (*sandbox) Servers() []string { return []string{"127.0.0.1"} }

func (b *sandbox) Open(ctx context.Context, _ store.OpenOptions) (store.Conn, error) {
	s, err := couchbase.Open(ctx, b.options)
	if err != nil {
		return nil, err
	}
	return sandboxed{s, b}, nil
}

// confine returns the key under which the server stores key. An invalid key stays invalid.
func (b *sandbox) confine(key proto.Key) proto.Key {
	if store.CheckKey(key) == nil && !strings.HasPrefix(key.Tenant, storetest.KeyPrefix) {
		key.Tenant = b.prefix + key.Tenant
	}
	return key
}

// confineWrite is like confine, and remembers the key for clean.
func (b *sandbox) confineWrite(key proto.Key) proto.Key {
	if key = b.confine(key); store.CheckKey(key) == nil {
		b.written.Store(key, true)
	}
	return key
}

// clean deletes the records that were written through the sandbox.
func (b *sandbox) clean(t *testing.T, s store.Store) {
	deleting, ctx := errgroup.WithContext(context.Background())
	deleting.SetLimit(32)
	for key := range b.written.Range {
		deleting.Go(func() error {
			if err := s.Delete(ctx, key.(proto.Key), store.Any); !errors.Is(err, store.ErrNotFound) {
				return err
			}
			return nil
		})
	}
	if err := deleting.Wait(); err != nil {
		t.Errorf("some keys that start with %s were left behind: %v", storetest.KeyPrefix, err)
	}
}

// sandboxed is a connection through a sandbox. It does not embed the driver, whose Scan would escape the sandbox.
type sandboxed struct {
	driver *couchbase.Store
	box    *sandbox
}

func (s sandboxed) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	return s.driver.Get(ctx, s.box.confine(key))
}

func (s sandboxed) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	confined := make([]proto.Key, len(keys))
	for i, key := range keys {
		confined[i] = s.box.confine(key)
	}
	return s.driver.GetMany(ctx, confined)
}

func (s sandboxed) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return s.driver.Put(ctx, s.box.confineWrite(key), value, opts)
}

func (s sandboxed) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	return s.driver.Delete(ctx, s.box.confine(key), cas)
}

func (s sandboxed) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	confined := make([]store.Change, len(changes))
	for i, change := range changes {
		change.Key = s.box.confineWrite(change.Key)
		confined[i] = change
	}
	return s.driver.Transact(ctx, confined)
}

func (s sandboxed) Lineage() store.Lineage { return s.driver.Lineage() }
func (s sandboxed) Close() error           { return s.driver.Close() }

// listing is a sandboxed connection for the conformance suite, which lists only its own tenants.
type listing struct {
	sandboxed
	lister *couchbase.Store // shared by the tests, because a connection's first listing visits every vBucket
}

func (l *listing) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	return l.lister.List(ctx, r, visit)
}

func (l *listing) Count(ctx context.Context, prefix proto.Key) (int, error) {
	return l.lister.Count(ctx, prefix)
}

func (l *listing) Close() error {
	l.lister = l.driver
	return l.driver.Close()
}
