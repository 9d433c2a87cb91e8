package record

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

var key = proto.NewKey("t", proto.KindDocument, "k")

// lossyStore returns a store that loses the response to every third write. Half of those writes are not applied.
func lossyStore() *fake.Store {
	s := fake.NewStore(memory.New(memory.Options{}))
	var puts atomic.Int64
	s.Inject(fake.Put, func(op *fake.Op) error {
		switch puts.Add(1) % 6 {
		case 0:
			return store.ErrAmbiguous
		case 3:
			return fake.FailAfter(store.ErrAmbiguous)(op)
		}
		return op.Apply()
	})
	return s
}

// document implements Tracked.
type document struct{ *proto.Document }

func (d document) Versions() (version, changed proto.Version) { return d.Version, d.Version }
func (d document) Expired(time.Time) bool                     { return false }
func (d document) Size() int                                  { return 100 }
func (d document) Writes() []proto.Write                      { return d.Document.Writes }

func decodeDocument(_ proto.Key, data []byte) (document, error) {
	d, err := proto.DecodeDocument(data)
	return document{d}, err
}

func newCache(s store.Store) *Table[document] {
	engine := New(Options{Store: s, Publisher: fake.Publisher{}})
	return NewTable(engine, Kind[document]{ID: proto.KindDocument, Decode: decodeDocument})
}

func TestUpdateAppliesExactlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lossy := lossyStore()
		defer lossy.Close()
		var nodes sync.WaitGroup
		for node := range 3 {
			nodes.Go(func() {
				cache := newCache(lossy)
				defer cache.engine.Close()
				versions := proto.NewClock(time.Now)
				for i := range 20 {
					_, err := Update(t.Context(), cache, key, func(old document) (*Write[document], error) {
						next := document{&proto.Document{}}
						if old.Document != nil {
							next.Document = old.Clone()
						}
						next.Body = fmt.Appendf(slices.Clip(next.Body), " %d/%d", node, i)
						next.Stamp(versions.Next(next.Version), uint64(node+1))
						return &Write[document]{Value: next, Encoded: next.Encode(), TTL: store.Forever}, nil
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		nodes.Wait()
		record, err := lossy.Get(t.Context(), key)
		if err != nil {
			t.Fatal(err)
		}
		got, err := proto.DecodeDocument(record.Value)
		if err != nil {
			t.Fatal(err)
		}
		words := strings.Fields(string(got.Body))
		slices.Sort(words)
		if len(words) != 60 || len(slices.Compact(words)) != 60 {
			t.Errorf("60 updates have left %d entries: %q", len(words), got.Body)
		}
	})
}

func texts(s store.Store) Uncached[string] {
	return Uncached[string]{Store: s, Decode: func(b []byte) (string, error) { return string(b), nil }}
}

// add returns an idempotent change that adds word to the record.
func add(word string) func(string) (*Write[string], error) {
	return func(old string) (*Write[string], error) {
		if slices.Contains(strings.Fields(old), word) {
			return nil, nil
		}
		next := old + " " + word
		return &Write[string]{Value: next, Encoded: []byte(next), TTL: store.Forever}, nil
	}
}

func TestUncachedUpdateRetriesAmbiguousWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lossy := lossyStore()
		defer lossy.Close()
		for i := range 20 {
			if _, err := Update(t.Context(), texts(lossy), key, add(fmt.Sprint(i))); err != nil {
				t.Fatal(err)
			}
		}
		got, err := texts(lossy).Get(t.Context(), key, Want{})
		if err != nil || len(strings.Fields(got.Value)) != 20 {
			t.Errorf("Get() = %v, %v, want 20 words", got, err)
		}
	})
}

func TestUpdateRetriesErrorOnStaleEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		here, there := newCache(s), newCache(s)
		defer here.engine.Close()
		defer there.engine.Close()
		refused := errors.New("refused")
		writeOver := func(cache *Table[document], condition, body string) error {
			_, err := Update(t.Context(), cache, key, func(old document) (*Write[document], error) {
				next := document{&proto.Document{}}
				if old.Document != nil {
					next.Document = old.Clone()
				}
				if string(next.Body) != condition {
					return nil, refused
				}
				next.Body = []byte(body)
				next.Stamp(next.Version+1, 1)
				return &Write[document]{Value: next, Encoded: next.Encode(), TTL: store.Forever}, nil
			})
			return err
		}
		err := errors.Join(writeOver(here, "", "one"), writeOver(there, "one", "two"), writeOver(here, "two", "three"))
		if err != nil {
			t.Error(err)
		}
		if err := writeOver(there, "two", "four"); !errors.Is(err, refused) {
			t.Errorf("error %v, want the error of the change", err)
		}
	})
}

func TestUpdateStopsAtDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		for want, failure := range map[error]error{
			ErrOutcomeUnknown:    store.ErrAmbiguous,
			store.ErrUnavailable: store.ErrConflict,
		} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			failing := fake.NewStore(s)
			failing.Inject(fake.Put, fake.Fail(failure))
			_, err := Update(ctx, texts(failing), key, add("word"))
			cancel()
			if !errors.Is(err, want) {
				t.Errorf("while writes fail with %q: %v, want %v", failure, err, want)
			}
		}
	})
}
