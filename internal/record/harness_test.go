package record

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// note is the type of the records in these tests.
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
	return Write[*note]{Key: key, Base: &Entry[*note]{CAS: cas}, Value: n, Encoded: n.encode(), TTL: store.Forever}
}

func newNotes(opts Options) *Table[*note] {
	return NewTable(New(opts), Kind[*note]{ID: proto.KindDocument, Decode: decodeNote})
}

func at(version proto.Version, text string) *note {
	return &note{Version: version, Changed: version, Text: text}
}

// gate is a memory store. A test can make it apply an operation, but delay the answer.
type gate struct {
	*memory.Store
	failGet atomic.Bool

	mu      sync.Mutex // guards all below
	reads   int
	holdGet chan struct{} // if not nil, reads return only after this channel is closed
	holdPut chan struct{} // the same for writes
	failPut error         // if not nil, writes are applied, but return this error
}

func (g *gate) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	if g.failGet.Load() {
		return store.Record{}, fmt.Errorf("%w: test", store.ErrUnavailable)
	}
	record, err := g.Store.Get(ctx, key)
	g.mu.Lock()
	g.reads++
	hold := g.holdGet
	g.mu.Unlock()
	if hold != nil {
		select {
		case <-hold:
		case <-ctx.Done():
			return store.Record{}, fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
		}
	}
	return record, err
}

func (g *gate) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	cas, err := g.Store.Put(ctx, key, value, opts)
	g.mu.Lock()
	hold, fail := g.holdPut, g.failPut
	g.mu.Unlock()
	if hold != nil {
		<-hold
	}
	if fail != nil {
		return 0, fail
	}
	return cas, err
}

// holdReads delays the answers of all reads that begin after this call, until the test calls release.
func (g *gate) holdReads() (release func()) {
	hold := make(chan struct{})
	g.mu.Lock()
	g.holdGet = hold
	g.mu.Unlock()
	return sync.OnceFunc(func() { close(hold) })
}

func (g *gate) readsPass() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.holdGet = nil
}

func (g *gate) readCount() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reads
}

// recorder is a publisher that keeps the published news for the test.
type recorder struct {
	mu    sync.Mutex // guards items
	items []proto.Notification
}

func (r *recorder) Publish(items ...proto.Notification) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.items = append(r.items, items...)
}

func (r *recorder) Confirm(_ context.Context, items ...proto.Notification) []string {
	r.Publish(items...)
	return []string{"n2"}
}

type fixture struct {
	t     *testing.T
	store *gate
	news  *recorder
	cache *Table[*note]
	key   proto.Key

	distrusted, down atomic.Bool
}

// run runs a test in virtual time. The store has one record, with version 1.
func run(t *testing.T, test func(f *fixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		f := &fixture{t: t, store: &gate{Store: backing}, news: &recorder{}, key: proto.NewKey("t", proto.KindDocument, "k")}
		f.cache = newNotes(Options{
			Store: f.store, Publisher: f.news,
			InSync:     func(time.Time) bool { return !f.distrusted.Load() },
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

// storeWrite writes to the store without the cache, as another node would do.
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

// goGet starts a read in the background, and returns when this read waits for the store.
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
	if got := f.store.readCount(); got != want {
		f.t.Errorf("%d store reads, want %d", got, want)
	}
}

func (f *fixture) put(n *note, cas store.CAS) error {
	_, err := f.cache.Put(f.t.Context(), n.write(f.key, cas))
	return err
}
