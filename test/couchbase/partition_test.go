package couchbase

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

const (
	// stranded is the user of the clients that share a side with the partitioned servers.
	stranded = "stranded"
	noQuorum = "needs a majority"
)

func startPartitionable(t *testing.T, servers int) *cbnode.Cluster {
	return startNode(t, cbnode.Options{
		Servers: servers, Replicas: 2,
		Users: map[string]cbnode.Privileges{stranded: cbnode.Read | cbnode.Write | cbnode.Scan},
	})
}

// TestMinorityOfServersIsNotUsed partitions as many servers as are no majority, and so includes the even splits.
func TestMinorityOfServersIsNotUsed(t *testing.T) {
	t.Parallel()
	for servers := 2; servers <= 5; servers++ {
		t.Run(fmt.Sprint(servers/2, " of ", servers), func(t *testing.T) {
			t.Parallel()
			cluster := startPartitionable(t, servers)
			o := options(t, cluster, "durability=fast&connect-timeout=2s")
			o.User = stranded
			s := open(t, o)
			awaitError(t, s, store.ErrNotFound.Error())
			var minority []*cbnode.Server
			for i := range servers / 2 {
				minority = append(minority, cluster.Server(i))
			}
			cluster.Partition(stranded, minority...)
			starting := open(t, o)

			for _, s := range []store.Store{s, starting} {
				awaitError(t, s, noQuorum)
				for i := range 30 {
					wantOutage(t, s, key(fmt.Sprint(i)))
				}
			}
			cluster.Heal()
			awaitError(t, s, store.ErrNotFound.Error())
			awaitError(t, starting, store.ErrNotFound.Error())
		})
	}
}

// wantOutage checks that every operation fails, with an error that opens the circuit breaker.
func wantOutage(t *testing.T, s store.Store, k proto.Key) {
	t.Helper()
	ctx := t.Context()
	errs := map[string]error{}
	_, errs["Get"] = s.Get(ctx, k)
	_, errs["GetMany"] = s.GetMany(ctx, []proto.Key{k})
	_, errs["Put"] = s.Put(ctx, k, nil, store.PutOptions{CAS: store.Absent, TTL: time.Hour, Durability: store.Relaxed})
	errs["Delete"] = s.Delete(ctx, k, store.Any)
	_, errs["List"] = listSessions(ctx, s)
	_, errs["Count"] = store.Count(ctx, s, key(""))
	for name, err := range errs {
		if !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrPartial) || store.IsReadOnly(err) {
			t.Fatalf("%s = %v, want a total outage", name, err)
		}
	}
}

// After a partition, the probes may reach the other servers before gocb has their map.
func TestFailedOverServerIsNotUsedWhenPartitionHeals(t *testing.T) {
	t.Parallel()
	cluster := startPartitionable(t, 3)
	o := options(t, cluster, "start-wait=20s")
	o.User = stranded
	s := open(t, o)
	writer := open(t, options(t, cluster, "start-wait=20s"))
	testkit.Eventually(t, maxWait, func() error {
		_, err := writer.Put(t.Context(), key("k"), nil, hourly(store.Any))
		return err
	})
	deposed := cluster.Active(key("k").Wire())
	cluster.Partition(stranded, deposed)
	deposed.FailOver()
	testkit.WaitFor(t, maxWait, "the deletion", func() bool {
		return errors.Is(writer.Delete(t.Context(), key("k"), store.Any), store.ErrNotFound)
	})
	awaitError(t, s, noQuorum)

	cluster.SetHook(func(r cbnode.Request) cbnode.Action {
		if r.Command == memd.CmdGetClusterConfig {
			return cbnode.Action{After: 700 * time.Millisecond} // too late only for gocb
		}
		return cbnode.Action{}
	})
	cluster.Heal()
	healed := time.Now()
	testkit.WaitFor(t, maxWait, "a read from the new active server", func() bool {
		if time.Since(healed) > 2*time.Second {
			cluster.SetHook(nil)
		}
		_, err := s.Get(t.Context(), key("k"))
		if err == nil {
			t.Fatal("Get found a deleted record, want an error")
		}
		return errors.Is(err, store.ErrNotFound)
	})
}

func TestPartitionedNodeRevivesNoSession(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	// Each server in turn, because it matters which side has the nodes' own records.
	for server := range 3 {
		t.Run(fmt.Sprint("server ", server), func(t *testing.T) {
			t.Parallel()
			cluster := startPartitionable(t, 3)
			healthy := openNodeAs(t, cluster, "Administrator")
			node := openNodeAs(t, cluster, stranded)
			ids := make([]string, 90)
			for i := range ids {
				testkit.Eventually(t, maxWait, func() error { // a busy machine can exceed the default timeout
					s, _, err := node.Sessions().Create(t.Context(), session.Draft{}) // also caches it
					if err == nil {
						ids[i] = s.ID()
					}
					return err
				})
			}

			cluster.Partition(stranded, cluster.Server(server))
			cluster.Server(server).FailOver()
			testkit.Eventually(t, maxWait, func() error {
				return forAll(ids, func(id string) error { return healthy.Sessions().Delete(t.Context(), id) })
			})
			load := func(id string) (err error) {
				for _, opts := range []session.LoadOptions{{Passive: true}, {Passive: true, Latest: true}} {
					if _, err = node.Sessions().Load(t.Context(), id, opts); err == nil {
						t.Errorf("Load(%+v) found a session after its logout", opts)
					}
				}
				return err
			}
			testkit.WaitFor(t, maxWait, "an unready node", func() bool { return !node.Ready() })
			_ = forAll(ids, load) // any error will do
			if !healthy.Ready() {
				t.Error("the node on the majority's side is not ready")
			}

			cluster.Heal()
			testkit.Eventually(t, maxWait, func() error { return forAll(ids, load) })
			testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
		})
	}
}

// openNodeAs returns a ready node without gossip, which therefore gets no invalidation.
func openNodeAs(t *testing.T, cluster *cbnode.Cluster, user string) *klatch.Node {
	t.Helper()
	url := strings.Replace(cluster.URL(), "://", "://"+user+":password@", 1)
	node, err := klatch.Open(klatch.Config{Application: "default", Store: url, Gossip: "off"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
	return node
}

// forAll calls do for all sessions at once, and returns the errors other than session.ErrNotFound.
func forAll(ids []string, do func(id string) error) error {
	errs := make([]error, len(ids))
	var calls sync.WaitGroup
	for i, id := range ids {
		calls.Go(func() {
			if err := do(id); !errors.Is(err, session.ErrNotFound) {
				errs[i] = err
			}
		})
	}
	calls.Wait()
	return errors.Join(errs...)
}
