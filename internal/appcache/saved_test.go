package appcache

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

func TestRestartOfAllNodesKeepsValuesAndPositions(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			c, key := newCluster(t, nodes, 16<<20), keyScope("key")
			verify, behind := c.writeValues(), c.begin(0)
			behind.write(Set, key, "value", "stored")
			current := c.begin(0)
			n := c.restart(func() { time.Sleep(4 * time.Minute) })
			verify()
			if got := n.begin().item(key, false); got.TTL > 6*60_000 || got.TTL < 5*60_000 {
				t.Errorf("get = %+v, want its TTL to have run on", got)
			}
			if got := n.checkFrom(current.Position); got.Reset || got.Everything {
				t.Errorf("Check = %+v, want the client to keep its values", got)
			}
			if got := n.checkFrom(behind.Position); !got.Everything {
				t.Errorf("Check = %+v, want everything for a client that has missed a purge", got)
			}
			if _, err := c.store.Get(t.Context(), partKey(0)); !errors.Is(err, store.ErrNotFound) {
				t.Errorf("the saved values: %v, want them to be deleted", err)
			}
		})
	}
}

func TestCrashDoesNotBringBackSavedValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, code := newCluster(t, 1, 16<<20), keyScope("code")
		c.begin(0).write(Set, code, "secret", "stored")
		c.store.Inject(fake.Delete, fake.Fail(store.ErrUnavailable))
		n := c.restart(func() {})
		n.begin().write(Delete, code, "", "deleted")
		n.stop()
		n = c.join()
		c.settle()
		n.begin().wantMiss(code)
	})
}

func TestFounderDiscardsSavedValuesThatMayBeOld(t *testing.T) {
	for name, meanwhile := range map[string]func(*testCluster){
		// A rollback that any node detects has the same effect on the purge record.
		"a node without a roster has written": func(c *testCluster) {
			other := c.add(func(o *Options) { o.Serves = false })
			defer other.stop()
			if _, err := other.opts.Purges.Purge(c.t.Context(), purgeSpace(tenant), teaTag); err != nil {
				c.t.Error(err)
			}
		},
		"a part is missing": func(c *testCluster) { _ = c.store.Delete(c.t.Context(), partKey(0), store.Any) },
		"a part has changed": func(c *testCluster) {
			record, _ := c.store.Get(c.t.Context(), partKey(0))
			changed := strings.Replace(string(record.Value), "secret", "sacred", 1)
			_, _ = c.store.Put(c.t.Context(), partKey(0), []byte(changed), store.PutOptions{TTL: store.Forever})
		},
	} {
		t.Run(name, func(t *testing.T) {
			onCluster(t, func(t *testing.T, c *testCluster, key string) {
				c.begin(0).write(Set, key, "secret", "stored")
				before := c.begin(0).Position
				n := c.restart(func() { meanwhile(c) })
				n.begin().wantMiss(key)
				if got := n.checkFrom(before); !got.Reset && !got.Everything {
					t.Errorf("Check = %+v, want the client to drop its values", got)
				}
			})
		})
	}
}

func TestPositionDoesNotSurviveAnOlderCopyOfTheStore(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		c.begin(0).fill(key, "value")
		var restore func()
		n := c.restart(func() { restore = c.copyStore() })
		c.invalidate(3, teaTag)
		later := n.begin().Position
		n = c.restart(restore)
		c.invalidate(6, key) // with the same epoch
		if got := n.checkFrom(later); !got.Reset || n.names.resets.Load() != 1 {
			t.Errorf("Check = %+v, want a reset, and that to be counted", got)
		}
	})
}

func TestLastNodeSavesSmallWrittenValuesFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 16<<20)
		c.saveBytes = 100 << 10
		r := c.begin(0)
		for i := range 200 {
			r.write(Set, keyScope(fmt.Sprint("page", i)), strings.Repeat("x", 10<<10), "stored")
			r.fill(keyScope(fmt.Sprint("load", i)), strings.Repeat("x", 1<<10))
			r.write(Set, keyScope(i), "code", "stored")
		}
		before := c.store.Bytes()
		if err := c.nodes[0].tryLeave(); err == nil || !strings.Contains(err.Error(), "no room") {
			t.Errorf("Leave = %v, want it to report the values that do not fit", err)
		}
		if written := c.store.Bytes() - before; written > 110<<10 {
			t.Errorf("%d bytes are saved, want about 100 KiB", written)
		}
		r = c.join().begin()
		for i := range 200 {
			r.want(keyScope(i), "code")
		}
	})
}

func TestLastNodeSavesWhatASlowStoreTakesInTime(t *testing.T) {
	onCluster(t, func(t *testing.T, c *testCluster, key string) {
		r := c.begin(0)
		for i := range 100 {
			r.write(Set, keyScope(i), strings.Repeat("x", 100<<10), "stored")
		}
		r.write(Set, key, "code", "stored")
		c.store.Inject(fake.Put, fake.Delay(time.Second))
		began := time.Now()
		c.nodes[1].BeginLeave()
		c.nodes[2].BeginLeave()
		time.Sleep(heartbeatEvery)
		together(c.nodes[1].leave, c.nodes[2].leave, func() {
			if err := c.nodes[0].tryLeave(); err == nil || !strings.Contains(err.Error(), "or time") {
				t.Errorf("Leave = %v, want it to report the values that it has omitted", err)
			}
		})
		if took := time.Since(began); took > leaveTimeout {
			t.Errorf("the stop has taken %v, want at most %v", took, leaveTimeout)
		}
		c.store.Inject(fake.Put, nil)
		c.join().begin().want(key, "code")
	})
}

func TestLastNodeReportsAFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1, 16<<20)
		c.writeValues()
		c.store.Inject(fake.Put, func(op *fake.Op) error {
			if op.Key == partKey(1) {
				return store.ErrFull
			}
			return op.Apply()
		})
		if err := c.nodes[0].tryLeave(); !errors.Is(err, store.ErrFull) {
			t.Errorf("Leave = %v, want ErrFull", err)
		}
		if _, err := c.store.Get(t.Context(), partKey(0)); !errors.Is(err, store.ErrNotFound) {
			t.Errorf("the first part: %v, want it to be deleted", err)
		}
	})
}

func TestLastNodeStopsIfTheStoreRefusesWrites(t *testing.T) {
	for _, hasValue := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, limit := newCluster(t, 1, 16<<20), 2*time.Second
			if hasValue {
				c.begin(0).write(Set, keyScope("code"), "secret", "stored")
				limit += leaveTimeout
			}
			began := time.Now()
			c.store.Inject(fake.Put, func(op *fake.Op) error {
				if time.Since(began) < time.Minute {
					return store.ErrUnavailable
				}
				return op.Apply()
			})
			err := c.nodes[0].tryLeave()
			if took := time.Since(began); took > limit || errors.Is(err, store.ErrUnavailable) != hasValue {
				t.Errorf("with a value %v: Leave = %v after %v, want it to end within %v, and to report a loss",
					hasValue, err, took, limit)
			}
		})
	}
}

func TestLeaderSavesTheValuesIfItsHeirHasJustDied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, 64<<20)
		c.begin(0).write(Add, keyScope("lock"), "mine", "stored")
		c.nodes[1].stop()
		c.nodes[0].leave()
		c.join()
		c.settle()
		c.running()[0].begin().want(keyScope("lock"), "mine")
	})
}

func TestValueWithoutExpiryOutlivesALongStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, item := newCluster(t, 1, 64<<20), itemOf(keyScope("revoked"), "yes")
		item.TTL = math.MaxInt64
		r := c.begin(0)
		r.send(putOf(r.Header, Set, item))
		r = c.restart(func() { time.Sleep(60 * 24 * time.Hour) }).begin()
		if left := r.item(item.Key, false).TTL; left < Forever.Milliseconds()/2 {
			t.Errorf("the TTL is %d ms after 60 days, want most of Forever", left)
		}
	})
}
