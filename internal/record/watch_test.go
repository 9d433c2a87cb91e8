package record

import (
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// watchFixture is a fixture whose entries never reach their maximum age.
type watchFixture struct {
	*fixture
	engine   *Engine
	impaired atomic.Bool
}

// runWatched runs a test whose record has been cached for ten minutes.
func runWatched(t *testing.T, test func(*watchFixture)) {
	t.Helper()
	run(t, func(plain *fixture) {
		f := &watchFixture{fixture: plain, engine: plain.cache.engine}
		f.engine.MaxAge = 24 * time.Hour
		f.engine.Down = f.down.Load
		f.engine.Impaired = f.impaired.Load
		f.engine.reads.Go(f.engine.watch)
		f.get(Want{})
		time.Sleep(10*time.Minute + time.Millisecond)
		test(f)
	})
}

// changeSilently changes the record just after a read, and wants the change to be served within bound.
func (f *watchFixture) changeSilently(bound time.Duration) {
	f.t.Helper()
	f.get(Want{})
	f.storeWrite(at(2, "two"))
	time.Sleep(bound)
	f.expect("after "+bound.String(), f.get(Want{}), "two")
}

// wantCachedForGood checks that barriers and holds have ended.
func (f *watchFixture) wantCachedForGood() {
	f.t.Helper()
	time.Sleep(3 * lateWindow)
	f.get(Want{})
	time.Sleep(3 * lateWindow)
	if _, ok := f.engine.Served(f.key); !ok {
		f.t.Error("the record is not served from memory long after the event")
	}
}

func TestBarrierIsRepeatedForTheLastWritesOfAFailedNode(t *testing.T) {
	for late := time.Millisecond; late < lateWindow; late += late/2 + 300*time.Millisecond {
		runWatched(t, func(f *watchFixture) {
			f.engine.RaiseBarrier()
			f.engine.NodeFailed()
			time.Sleep(late)
			bound := time.Minute
			if late < maxWait {
				bound = cluster.MaxLag
			}
			f.changeSilently(bound)
			f.wantCachedForGood()
		})
	}
}

func TestBarrierIsRepeatedWhileTheStoreIsDown(t *testing.T) {
	runWatched(t, func(f *watchFixture) {
		f.engine.RaiseBarrier()
		f.engine.NodeFailed()
		time.Sleep(time.Second)
		f.get(Want{})
		f.storeWrite(at(2, "two"))
		f.down.Store(true)
		time.Sleep(cluster.MaxLag)
		f.down.Store(false)
		f.expect("as soon as the store is back", f.get(Want{}), "two")
	})
}

func TestBarrierFollowsAnOutage(t *testing.T) {
	for _, lasts := range []time.Duration{time.Second, 150 * time.Second} {
		for _, partial := range []bool{false, true} {
			runWatched(t, func(f *watchFixture) {
				f.impaired.Store(partial)
				f.down.Store(!partial)
				time.Sleep(lasts)
				f.impaired.Store(false)
				f.down.Store(false)
				f.changeSilently(time.Minute)
				f.wantCachedForGood()
			})
		}
	}
}

func TestHoldLastsWhileTheWriteCanLand(t *testing.T) {
	for _, lands := range []bool{false, true} {
		runWatched(t, func(f *watchFixture) {
			f.store.Inject(fake.Put, fake.Fail(store.ErrAmbiguous))
			if err := f.put(at(2, "two"), store.Any); !errors.Is(err, store.ErrAmbiguous) {
				f.t.Fatalf("Put() = %v, want ErrAmbiguous", err)
			}
			f.impaired.Store(true)
			time.Sleep(5 * lateWindow)
			f.impaired.Store(false)
			time.Sleep(lateWindow)
			if lands {
				f.changeSilently(0)
				if got, _ := f.engine.Served(f.key); got != 2 {
					f.t.Errorf("version %d is cached after the write has landed, want 2", got)
				}
			}
			f.wantCachedForGood()
		})
	}
}

func TestBarriersStandInForHoldsOverTheLimit(t *testing.T) {
	runWatched(t, func(f *watchFixture) {
		shard := f.cache.fills.shard(f.key)
		for i := range maxHolds {
			shard.holds[proto.Key{ID: strconv.Itoa(i)}] = hold{below: 1, until: time.Now().Add(lateWindow)}
		}
		f.engine.Apply(peer, proto.Unsettled{Key: f.key, Version: 2})
		time.Sleep(lateWindow - time.Second)
		f.changeSilently(cluster.MaxLag)
		f.wantCachedForGood()
	})
}

func TestHoldCoversReplicasAndOpenReads(t *testing.T) {
	runReplicated(t, func(_ *testing.T, f *replicaFixture) {
		f.engine.Apply(peer, proto.Unsettled{Key: f.key, Version: 3})
		f.peerWrite(at(2, "two"))()
		release := f.holdReads()
		early := f.goGet(Want{})
		f.storeWrite(at(3, "three"))
		late := f.goGet(Want{})
		release()
		f.expect("before the write has landed", <-early, "two")
		f.expect("after it", <-late, "three")
	})
}

func TestLateTransactionIsVisibleOnItsOwnNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		defer s.Close()
		table := newCache(s)
		defer table.engine.Close()
		second := proto.NewKey("t", proto.KindDocument, "second")
		write := func() proto.Version {
			d := document{&proto.Document{}}
			d.Stamp(table.engine.Clock.Next(0), 1)
			err := table.engine.Txn(t.Context(), func(tx *Txn) error {
				for _, k := range []proto.Key{key, second} {
					base, _ := table.Peek(k)
					Stage(tx, table, Write[document]{Key: k, Base: base, Value: d, Encoded: d.Encode(), TTL: time.Hour})
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			return d.Version
		}
		write()
		s.Inject(fake.Transact, func(op *fake.Op) error {
			s.Inject(fake.Get, func(readBack *fake.Op) error {
				s.Inject(fake.Get, nil)
				_, err := table.Get(t.Context(), second, Want{})
				return errors.Join(err, op.Apply(), readBack.Apply())
			})
			return store.ErrAmbiguous
		})
		want := write()
		got, err := table.Get(t.Context(), second, Want{})
		if err != nil {
			t.Fatal(err)
		}
		if got.Value.Version != want {
			t.Errorf("the second key has version %v, want %v", got.Value.Version, want)
		}
	})
}

func TestStaleIfErrorCountsFromTheLossOfContact(t *testing.T) {
	for name, c := range map[string]struct {
		before func(*watchFixture) // runs two minutes before the outage
		served time.Duration       // into the outage
	}{
		"in sync":            {func(*watchFixture) {}, 5 * time.Minute},
		"out of sync":        {func(f *watchFixture) { f.outOfSync.Store(true) }, 3 * time.Minute},
		"behind the barrier": {func(f *watchFixture) { f.engine.RaiseBarrier() }, 0},
	} {
		runWatched(t, func(f *watchFixture) {
			c.before(f)
			time.Sleep(2 * time.Minute)
			f.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
			f.down.Store(true)
			for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(7 * time.Second) {
				_, err := f.cache.Get(f.t.Context(), f.key, Want{})
				if want := time.Since(began) < c.served; (err == nil) != want {
					f.t.Errorf("%s: Get() after %s = %v, want served = %t", name, time.Since(began), err, want)
					return
				}
			}
		})
	}
}

func TestTouchShortensTheLifeOfOlderEntries(t *testing.T) {
	runWatched(t, func(f *watchFixture) {
		for version := proto.Version(1); version <= 2; version++ {
			f.engine.Apply(peer, proto.Touched{Key: f.key, Version: version})
			f.get(Want{})
			f.expectReads(int(version))
		}
	})
}

func TestRetentionDoesNotGrowWithMaxAge(t *testing.T) {
	runWatched(t, func(f *watchFixture) {
		if got := f.engine.Retention(time.Time{}, 1); got != 16*time.Minute {
			f.t.Errorf("a tombstone is kept for %s, want 16m", got)
		}
	})
}
