package couchbase

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch"
	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/test/couchbase/cbnode"
)

// putSessions writes n records, and returns their IDs in order.
func putSessions(t *testing.T, s store.Store, prefix string, n int) (ids []string) {
	t.Helper()
	for i := range n {
		ids = append(ids, fmt.Sprintf("%s%04d", prefix, i))
		if _, err := s.Put(t.Context(), key(ids[i]), []byte("v"), hourly(store.Absent)); err != nil {
			t.Fatal(err)
		}
	}
	return ids
}

func listSessions(ctx context.Context, s store.Store) (ids []string, err error) {
	err = store.List(ctx, s, key(""), func(key proto.Key, _ store.Record) error {
		ids = append(ids, key.ID)
		return nil
	})
	return ids, err
}

func wantListed(t *testing.T, s store.Store, want []string) {
	t.Helper()
	if got, err := listSessions(t.Context(), s); err != nil || !slices.Equal(got, want) {
		t.Errorf("List() = %d records, %v, want %d in order", len(got), err, len(want))
	}
}

// onFirst returns a hook that calls decide for the first request with the command.
func onFirst(t *testing.T, command memd.CmdCode, decide func() cbnode.Action) cbnode.Hook {
	var called atomic.Bool
	t.Cleanup(func() {
		if !called.Load() {
			t.Errorf("got no %s, want one", command.Name())
		}
	})
	return func(r cbnode.Request) cbnode.Action {
		if r.Command != command || called.Swap(true) {
			return cbnode.Action{}
		}
		return decide()
	}
}

func TestListSeesWritesThatAreNotOnDiskYet(t *testing.T) {
	t.Parallel()
	for _, user := range []string{"Administrator", "scoped"} {
		node := startNode(t, cbnode.Options{
			Users: map[string]cbnode.Privileges{"scoped": cbnode.Read | cbnode.Write | cbnode.Scan},
		})
		o := options(t, node, slowMachine)
		o.User = user
		writer, reader := open(t, o), open(t, o)
		var want []string
		for _, prefix := range []string{"a", strings.Repeat("b", proto.MaxKeyBytes-len("t/s/0000")), "ü"} {
			want = append(want, putSessions(t, writer, prefix, 20)...)
			wantListed(t, reader, want)
		}
		if got := node.Documents(); got != len(want) {
			t.Errorf("%s: the bucket has %d documents, want %d", user, got, len(want))
		}
	}
}

func TestListPagesShareScans(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{VBuckets: 4})
	s := open(t, options(t, node, slowMachine))
	want := putSessions(t, s, "", 1500) // several runs for each vBucket
	var got []string
	errFull := errors.New("the page is full")
	for r, err := (store.Range{Prefix: key("")}), errFull; errors.Is(err, errFull); {
		err = s.List(t.Context(), r, func(key proto.Key, _ store.Record) error {
			got = append(got, key.ID)
			r.From = key.ID + "\x00"
			if len(got)%10 == 0 {
				return errFull
			}
			return nil
		})
	}
	if scans := node.Requests(memd.CmdRangeScanContinue); !slices.Equal(got, want) || scans > 30 {
		t.Errorf("150 pages have %d records and took %d scans, want %d and at most 30", len(got), scans, len(want))
	}
	wantListed(t, s, want)
}

func TestListRetriesTemporaryFailures(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	s := open(t, options(t, node, slowMachine))
	var want []string
	for i, fault := range []struct {
		command memd.CmdCode
		status  memd.StatusCode
	}{
		{memd.CmdRangeScanCreate, memd.StatusBusy},
		{memd.CmdRangeScanCreate, memd.StatusTmpFail},
		{memd.CmdRangeScanContinue, memd.StatusKeyNotFound}, // the scan is gone, not empty
		{memd.CmdRangeScanContinue, memd.StatusRangeScanCancelled},
	} {
		want = append(want, putSessions(t, s, fmt.Sprint(i), 200)...)
		node.SetHook(onFirst(t, fault.command, func() cbnode.Action {
			return cbnode.Action{Fault: cbnode.Refuse, Status: fault.status}
		}))
		wantListed(t, s, want)
	}
	want = append(want, putSessions(t, s, "moved", 50)...)
	node.SetHook(onFirst(t, memd.CmdRangeScanContinue, func() cbnode.Action {
		node.Rebalance()
		return cbnode.Action{}
	}))
	wantListed(t, s, want)
}

func TestListFailsWhileServerIsDown(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	s := open(t, options(t, node, slowMachine))
	want := putSessions(t, s, "", 100)
	node.SetHook(onFirst(t, memd.CmdRangeScanContinue, func() cbnode.Action {
		return cbnode.Action{Fault: cbnode.CloseBefore}
	}))
	if got, err := listSessions(t.Context(), s); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("List() on a connection that breaks = %d records, %v, want ErrUnavailable", len(got), err)
	}
	wantListed(t, s, want)

	down := node.Server(1)
	down.Crash()
	_, err := s.Count(t.Context(), key(""))
	if !errors.Is(err, store.ErrUnavailable) || !strings.Contains(err.Error(), down.Address()) {
		t.Errorf("Count() = %v, want ErrUnavailable that names %s", err, down.Address())
	}
	down.FailOver()
	testkit.WaitFor(t, maxWait, "a listing after the failover", func() bool {
		_, err := listSessions(t.Context(), s)
		return err == nil
	})
	wantListed(t, s, want)
}

func TestListOfHungServerEndsWithItsContext(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	s := open(t, options(t, node, slowMachine))
	putSessions(t, s, "", 1)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	node.SetHook(onFirst(t, memd.CmdRangeScanContinue, func() cbnode.Action {
		cancel()
		return cbnode.Action{Fault: cbnode.DropRequest}
	}))
	if _, err := listSessions(ctx, s); !errors.Is(err, store.ErrUnavailable) || !errors.Is(err, context.Canceled) {
		t.Errorf("List() = %v, want ErrUnavailable and context.Canceled", err)
	}
}

func TestListWithoutRangeScansIsUnsupported(t *testing.T) {
	t.Parallel()
	for user, want := range map[string]string{"Administrator": "Couchbase Server 7.6", "noscan": "data_reader"} {
		o := options(t, startNode(t, cbnode.Options{
			NoRangeScans: user == "Administrator",
			Users:        map[string]cbnode.Privileges{"noscan": cbnode.Read | cbnode.Write},
		}), slowMachine)
		o.User = user
		_, err := listSessions(t.Context(), open(t, o))
		if !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), want) {
			t.Errorf("List() as %s = %v, want ErrUnsupported that names %s", user, err, want)
		}
	}
}

// The test scans before each write of a transaction, and so sees what a crash at that step would leave behind.
func TestScanResolvesTransactions(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	writer, reader := open(t, options(t, node, slowMachine)), open(t, options(t, node, slowMachine))
	old := putSessions(t, writer, "old", 1)[0]
	var mu sync.Mutex // guards seen
	seen := map[string]bool{}
	node.SetHook(cbnode.OnWrites(func(r cbnode.Request) cbnode.Action {
		if !strings.HasPrefix(r.Key, "t/s/") {
			return cbnode.Action{}
		}
		found := ""
		err := reader.Scan(t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
			found += fmt.Sprintf("%s=%s ", key.ID, value)
			return nil
		})
		mu.Lock()
		defer mu.Unlock()
		seen[fmt.Sprint(found, err)] = true
		return cbnode.Action{}
	}))
	_, err := writer.Transact(t.Context(), []store.Change{
		{Verb: store.Delete, Key: key(old)},
		{Verb: store.Put, Key: key("new"), Value: []byte("w"), PutOptions: hourly(store.Absent)},
	})
	closeStore(t, writer) // waits for the last writes of the transaction
	mu.Lock()
	defer mu.Unlock()
	if want := map[string]bool{old + "=v <nil>": true, "new=w <nil>": true}; err != nil || !maps.Equal(seen, want) {
		t.Errorf("Transact() = %v while scans saw %v, want %v", err, seen, want)
	}
}

// openKlatch returns a ready klatch node that uses the simulated cluster.
func openKlatch(t *testing.T, on *cbnode.Cluster, settings map[string]string) *klatch.Node {
	t.Helper()
	url := strings.Replace(on.URL(), "://", "://Administrator:password@", 1) + "?" + slowMachine
	node, err := klatch.Open(klatch.Config{Application: "default", Store: url, Gossip: "off", Settings: settings})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = node.Close() })
	testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
	return node
}

func TestIdleNodeScansOnlyForQuota(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	unasked := startNode(t, cbnode.Options{})
	openKlatch(t, unasked, nil)
	for range 3 { // each takes as long as a round of the background work
		asked := startNode(t, cbnode.Options{})
		openKlatch(t, asked, map[string]string{"quota.sessions": "1MiB"})
		testkit.WaitFor(t, maxWait, "a scan", func() bool { return asked.Requests(memd.CmdRangeScanCreate) > 0 })
	}
	if got := unasked.Requests(memd.CmdRangeScanCreate); got > 0 {
		t.Errorf("a node with default settings sent %d scans, want 0", got)
	}
}

func TestListReadsTombstones(t *testing.T) {
	t.Parallel()
	node := startNode(t, cbnode.Options{})
	s := open(t, options(t, node, slowMachine))
	ids := putSessions(t, s, "", 50)
	for _, id := range ids[1:] {
		if err := s.Delete(t.Context(), key(id), store.Any); err != nil {
			t.Fatal(err)
		}
	}
	wantListed(t, s, ids[:1])
	if got := node.Scanned(); got != uint64(len(ids)) {
		t.Errorf("the scans read %d documents and tombstones, want %d", got, len(ids))
	}
}
