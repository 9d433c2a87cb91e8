package record

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// wire is a simulated network that delivers invalidations between caches with random delays, in any order.
type wire struct {
	peers   []*Table[*note]
	pending sync.WaitGroup
}

// publisher returns the publisher for node self.
func (w *wire) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		for i, peer := range w.peers {
			if i != self {
				w.pending.Go(func() {
					time.Sleep(time.Duration(rand.IntN(5)) * time.Millisecond)
					peer.Invalidate(item.(proto.Invalidate))
				})
			}
		}
	}}
}

func TestCachesConvergeWithStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		network := &wire{peers: make([]*Table[*note], 3)}
		clock := proto.NewClock(time.Now)
		for i := range network.peers {
			network.peers[i] = newNotes(Options{Store: jittered(backing), Publisher: network.publisher(i)})
		}
		keys := make([]proto.Key, 4)
		for i := range keys {
			keys[i] = proto.NewKey("t", proto.KindDocument, fmt.Sprint(i))
		}
		var users sync.WaitGroup
		for range 12 {
			users.Go(func() {
				for range 200 {
					node, key := network.peers[rand.IntN(3)], keys[rand.IntN(len(keys))]
					entry, err := node.Get(t.Context(), key, Want{Level: Level(rand.IntN(3))})
					opts := store.PutOptions{CAS: store.Absent, TTL: store.Forever}
					previous := proto.Version(0)
					if err == nil {
						opts.CAS, previous = entry.CAS, entry.Value.Version
					}
					if rand.IntN(2) == 0 {
						next := at(clock.Next(previous), "x")
						if _, err := node.Put(t.Context(), next.write(key, opts.CAS)); err != nil &&
							!errors.Is(err, store.ErrConflict) {
							t.Errorf("put: %v", err)
						}
					}
				}
			})
		}
		users.Wait()
		network.pending.Wait()
		synctest.Wait()
		for _, key := range keys {
			record, err := backing.Get(t.Context(), key)
			if err != nil {
				t.Fatal(err)
			}
			truth, err := decodeNote(key, record.Value)
			if err != nil {
				t.Fatal(err)
			}
			for i, node := range network.peers {
				if entry, ok := node.Peek(key); ok && entry.Value.Version != truth.Version {
					t.Errorf("node %d keeps version %d of %s, the store has %d", i, entry.Value.Version, key,
						truth.Version)
				}
			}
		}
		for _, node := range network.peers {
			node.engine.Close()
		}
		if err := backing.Close(); err != nil {
			t.Error(err)
		}
	})
}

// jittered adds random latency before and after each operation on s, so that operations overlap.
func jittered(s store.Store) store.Store {
	slow := fake.NewStore(s)
	slow.Inject(fake.Get|fake.Put, func(op *fake.Op) error {
		time.Sleep(time.Duration(rand.IntN(3)) * time.Millisecond)
		defer time.Sleep(time.Duration(rand.IntN(3)) * time.Millisecond)
		return op.Apply()
	})
	return slow
}
