package document

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// writes are the store methods that a manager uses for writing.
const writes = fake.Put | fake.Transact

// nodes is a cluster of three managers on one store. Tests can drop the notifications between them.
type nodes struct {
	t     *testing.T
	store *fake.Store
	all   []*Manager
	cut   atomic.Bool // drops all notifications

	mu     sync.Mutex // guards events
	events []proto.Event
}

// publisher returns the publisher for node self, which records events and delivers synchronously.
func (n *nodes) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		if event, ok := item.(proto.Event); ok {
			n.mu.Lock()
			n.events = append(n.events, event)
			n.mu.Unlock()
		}
		for i, m := range n.all {
			if i != self && !n.cut.Load() {
				m.records.Apply(proto.Sender{}, item)
			}
		}
	}}
}

// onVirtualTime runs a three-node test in virtual time. Unless the test partitioned the nodes, it then checks that
// every cache entry matches the store.
func onVirtualTime(t *testing.T, test func(t *testing.T, n *nodes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := &nodes{t: t, store: fake.NewStore(memory.New(memory.Options{})), all: make([]*Manager, 3)}
		for i := range n.all {
			engine := record.New(record.Options{
				Store: n.store, Publisher: n.publisher(i), Node: strconv.Itoa(i), Writer: uint64(i + 1),
			})
			m, err := New(Options{Records: engine, Tenant: "t", MaxBytes: 1000})
			if err != nil {
				t.Fatal(err)
			}
			n.all[i] = m
		}
		test(t, n)
		if !n.cut.Load() {
			n.checkCaches()
		}
		for _, m := range n.all {
			m.Close()
			m.records.Close()
		}
		if err := n.store.Close(); err != nil {
			t.Error(err)
		}
	})
}

// last returns the most recently published event.
func (n *nodes) last() proto.Event {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.events[len(n.events)-1]
}

func (n *nodes) checkCaches() {
	for i, m := range n.all {
		for _, key := range m.records.Cached() {
			served, ok := m.records.Served(key)
			record, err := n.store.Store.Get(n.t.Context(), key)
			if !ok || errors.Is(err, store.ErrNotFound) {
				continue
			}
			if stored, err := proto.DecodeDocument(record.Value); err == nil && stored.Version != served {
				n.t.Errorf("node %d serves %s at version %d, the store has %d", i, key, served, stored.Version)
			}
		}
	}
}

func (n *nodes) put(node int, id, body string) *Document {
	n.t.Helper()
	written, _, err := n.all[node].Put(n.t.Context(), id, Draft{Body: []byte(body)}, Condition{})
	if err != nil {
		n.t.Fatalf("writing on node %d: %v", node, err)
	}
	return written
}

func (n *nodes) expect(node int, id, body string) {
	n.t.Helper()
	got, err := n.all[node].Get(n.t.Context(), id, ReadOptions{})
	if err != nil || string(got.Body) != body {
		n.t.Errorf("node %d: %+v, %v, want %q", node, got, err, body)
	}
}

// expectNone checks that no node returns the document at any consistency level, and returns its tombstone version.
func (n *nodes) expectNone(id string) (end proto.Version) {
	n.t.Helper()
	for i, m := range n.all {
		for _, level := range []record.Level{record.Local, record.Session, record.Latest} {
			got, err := m.Get(n.t.Context(), id, ReadOptions{Level: level})
			var absent *AbsentError
			if !errors.As(err, &absent) || !errors.Is(err, ErrNotFound) {
				n.t.Errorf("node %d at level %s: %+v, %v, want none", i, level, got, err)
				return 0
			}
			end = absent.Since
		}
	}
	return end
}
