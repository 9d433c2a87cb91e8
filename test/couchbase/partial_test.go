package couchbase

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/test/couchbase/cbnode"
)

var epochKey = proto.TenantEpochKey(proto.DefaultTenant)

// startSessions returns a session manager with an empty cache, which receives no invalidations.
func startSessions(t *testing.T, s *couchbase.Store, writer uint64) (*sessiondb.Manager, *record.Engine) {
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Node: "n", Writer: writer})
	t.Cleanup(engine.Close)
	m, err := sessiondb.New(sessiondb.Options{Records: engine, Writable: s.Writable})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() }) // fails while a server is down
	return m, engine
}

// crashServerOf crashes the server that has key, and waits until the store has noticed.
func crashServerOf(t *testing.T, cluster *cbnode.Cluster, s *couchbase.Store, key proto.Key) {
	cluster.Active(key.Wire()).Crash()
	testkit.WaitFor(t, maxWait, "the outage", func() bool { return s.Writable(key) != nil })
}

// The server that is down also has the tenant's epoch, which the node has never read.
func TestNewSessionsAvoidServerThatIsDown(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2, VBuckets: vbuckets})
	s := open(t, options(t, cluster, slowMachine))
	crashServerOf(t, cluster, s, epochKey)
	m, _ := startSessions(t, s, 1)
	expect := func(err error, kind proto.Kind, id string) {
		t.Helper()
		down := s.Writable(proto.NewKey(proto.DefaultTenant, kind, id)) != nil
		if _, refused := errors.AsType[*store.RefusedError](err); refused != down || !down && err != nil {
			t.Fatalf("got %v, want a refusal only if the server of %s is down (%t)", err, id, down)
		}
	}
	for i := range 30 {
		created, err := m.Create(t.Context(), sessiondb.Draft{})
		if err != nil {
			t.Fatalf("Create() = %v, want nil", err)
		}
		user := fmt.Sprint("user", i)
		_, err = m.Rotate(t.Context(), created, sessiondb.Login{User: user})
		expect(err, proto.KindUser, user)

		supplied := sessiondb.Secret(strings.Repeat(user, 5))
		_, err = m.Create(t.Context(), sessiondb.Draft{Secret: supplied})
		expect(err, proto.KindSession, supplied.ID())
	}
}

// The replicas learn of a commit only with the next write.
func TestEpochIsCurrentWhileItsServerIsDown(t *testing.T) {
	t.Parallel()
	for replicas, want := range []error{store.ErrPartial, rules.ErrNotFound, rules.ErrNotFound} {
		cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: replicas, VBuckets: vbuckets, NoRangeScans: true})
		s := open(t, options(t, cluster, slowMachine))
		m, engine := startSessions(t, s, 1)
		var ids []string
		for range 50 {
			created, err := m.Create(t.Context(), sessiondb.Draft{})
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, created.ID())
		}
		cluster.SetLag(0, time.Hour)
		other, _ := startSessions(t, s, 2)
		if _, err := logoutall.Of(other.Scope).LogoutAll(t.Context()); err != nil {
			t.Fatal(err)
		}
		crashServerOf(t, cluster, s, epochKey)
		engine.RaiseBarrier() // as after a lost invalidation
		for _, id := range ids {
			if s.Writable(proto.NewKey(proto.DefaultTenant, proto.KindSession, id)) != nil {
				continue
			}
			testkit.Eventually(t, maxWait, func() error {
				if _, err := m.Load(t.Context(), id, sessiondb.LoadOptions{Passive: true}); !errors.Is(err, want) {
					return fmt.Errorf("with %d replicas: Load() = %v, want %v", replicas, err, want)
				}
				return nil
			})
		}
	}
}

func TestStartupRecordsAreCurrentWhileTheirServerIsDown(t *testing.T) {
	t.Parallel()
	const home = proto.DefaultTenant
	for _, k := range []proto.Key{
		proto.StoreIDKey(home), proto.SecretsKey(home), proto.KeysInUseKey(home),
		proto.TenantLogKey(home), proto.TenantShardKey(home, 7),
	} {
		cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2, VBuckets: vbuckets})
		cluster.SetLag(0, time.Hour)
		s := open(t, options(t, cluster, slowMachine+inCollection+"&durability=fast"))
		for _, value := range []string{"old", "new"} {
			_, err := s.Put(t.Context(), k, []byte(value), store.PutOptions{TTL: store.Forever})
			noError(t, err)
		}
		crashServerOf(t, cluster, s, k)
		if got, err := s.Get(t.Context(), k); string(got.Value) != "new" || err != nil {
			t.Errorf("Get(%s) = %q, %v, want the new value", k.Wire(), got.Value, err)
		}
	}
}

func TestSpreadCoversEachServer(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2, VBuckets: vbuckets})
	s := open(t, options(t, cluster, slowMachine))
	crashServerOf(t, cluster, s, epochKey)
	keys := s.Spread(key("marker"))
	servers := map[*cbnode.Server]bool{}
	for _, k := range keys {
		servers[cluster.Active(k.Wire())] = true
	}
	if len(keys) != 3 || len(servers) != 3 {
		t.Errorf("Spread() = %v on %d servers, want one key on each of 3", keys, len(servers))
	}
}
