package record

import (
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// note is the record type used in these tests.
type note struct {
	Version, Changed proto.Version
	Text             string
	Deadline         time.Time
}

func (n *note) Versions() (version, changed proto.Version) { return n.Version, n.Changed }
func (n *note) Expired(now time.Time) bool {
	return !n.Deadline.IsZero() && !now.Before(n.Deadline)
}
func (n *note) Size() int { return len(n.Text) }

func (n *note) encode() []byte {
	text, err := json.Marshal(n)
	if err != nil {
		panic(err)
	}
	return text
}

func decodeNote(_ proto.Key, value []byte) (*note, error) {
	n := &note{}
	return n, json.Unmarshal(value, n)
}

func (n *note) write(key proto.Key, cas store.CAS) Write[*note] {
	base := &Entry[*note]{Value: &note{}, CAS: cas}
	return Write[*note]{Key: key, Base: base, Value: n, Encoded: n.encode(), TTL: store.Forever}
}

func newNotes(opts Options) *Table[*note] {
	return NewTable(New(opts), Kind[*note]{ID: proto.KindDocument, Decode: decodeNote})
}

func at(version proto.Version, text string) *note {
	return &note{Version: version, Changed: version, Text: text}
}

// holdReads applies later reads at once, but delays their responses until release is called.
func (f *fixture) holdReads() (release func()) {
	hold := make(chan struct{})
	f.store.Inject(fake.Get, func(op *fake.Op) error {
		err := op.Apply()
		select {
		case <-hold:
			return err
		case <-op.Context.Done():
			return fmt.Errorf("%w: %w", store.ErrUnavailable, op.Context.Err())
		}
	})
	return sync.OnceFunc(func() { close(hold) })
}

// record appends to f.published.
func (f *fixture) record(item proto.Notification) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.published = append(f.published, item)
}

type fixture struct {
	t     *testing.T
	store *fake.Store
	cache *Table[*note]
	key   proto.Key

	mu        sync.Mutex // guards published
	published []proto.Notification

	outOfSync, down atomic.Bool
}

// run runs a test in virtual time, with one record at version 1 in the store.
func run(t *testing.T, test func(f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		f := &fixture{t: t, store: fake.NewStore(backing), key: proto.NewKey("t", proto.KindDocument, "k")}
		f.cache = newNotes(Options{
			Store: f.store, Publisher: fake.Publisher{Deliver: f.record, Unconfirmed: []string{"n2"}},
			InSync:     func(time.Time) bool { return !f.outOfSync.Load() },
			ServeStale: f.down.Load,
		})
		f.storeWrite(at(1, "one"))
		test(f)
		f.cache.engine.Close()
		if err := backing.Close(); err != nil {
			t.Error(err)
		}
	})
}

// storeWrite writes directly to the store, as another node would.
func (f *fixture) storeWrite(n *note) store.CAS {
	f.t.Helper()
	cas, err := f.store.Store.Put(f.t.Context(), f.key, n.encode(), store.PutOptions{TTL: store.Forever})
	if err != nil {
		f.t.Fatal(err)
	}
	return cas
}

func (f *fixture) get(want Want) string {
	f.t.Helper()
	entry, err := f.cache.Get(f.t.Context(), f.key, want)
	if err != nil {
		f.t.Fatal(err)
	}
	return entry.Value.Text
}

// goGet starts a read in the background and returns once it is blocked on the store.
func (f *fixture) goGet(want Want) (result <-chan string) {
	f.t.Helper()
	out := make(chan string, 1)
	go func() {
		entry, err := f.cache.Get(f.t.Context(), f.key, want)
		if err != nil {
			out <- "error: " + err.Error()
			return
		}
		out <- entry.Value.Text
	}()
	synctest.Wait()
	return out
}

func (f *fixture) expect(what, got, want string) {
	f.t.Helper()
	if got != want {
		f.t.Errorf("%s: got %q, want %q", what, got, want)
	}
}

func (f *fixture) expectReads(want int) {
	f.t.Helper()
	if got := int(f.store.Calls(fake.Get)); got != want {
		f.t.Errorf("%d store reads, want %d", got, want)
	}
}

func (f *fixture) put(n *note, cas store.CAS) error {
	_, err := f.cache.Put(f.t.Context(), n.write(f.key, cas))
	return err
}
