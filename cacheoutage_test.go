package klatch_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"klatch"
	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

// sharedStore is the driver for the URL shared:. All nodes use one store, each through a link that can fail.
type sharedStore struct {
	records *memory.Store
	dir     string
	links   []storeLink // in the order of Open
}

var shared sharedStore

func init() { store.Register("shared", func(string) (store.Connector, error) { return &shared, nil }) }

func (s *sharedStore) String() string { return "shared:" }
func (s *sharedStore) Dir() string    { return s.dir }

func (s *sharedStore) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	link := storeLink{fake.NewStore(s.records)}
	s.links = append(s.links, link)
	return link, nil
}

// storeLink is one node's connection to the shared store, which outlives it.
type storeLink struct{ *fake.Store }

func (storeLink) Close() error { return nil }

func TestCacheIsBypassedWhileTheNodeFailsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shared = sharedStore{records: memory.New(memory.Options{}), dir: t.TempDir()}
		var s source
		cache := caches(simulatedNodesOn(t, "shared:", 2), &s, klatch.CacheOptions[string, price]{})[1]
		wantLoads := func(when string, want int64) {
			s.loads.Store(0)
			for range 3 {
				if _, err := cache.Get(t.Context(), "tea"); err != nil {
					t.Errorf("Get() %s = %v, want nil", when, err)
				}
			}
			if got := s.loads.Load(); got != want {
				t.Errorf("3 reads %s made %d loads, want %d", when, got, want)
			}
		}
		wantLoads("with the store", 1)
		link := shared.links[len(shared.links)-1]
		link.Inject(fake.Get|fake.Put, fake.Fail(store.ErrUnavailable))
		time.Sleep(cluster.MaxLag + time.Millisecond)
		wantLoads("while only the other node can write", 3)
		link.Inject(fake.Get|fake.Put, nil)
		time.Sleep(cluster.MaxLag + time.Millisecond)
	})
}
