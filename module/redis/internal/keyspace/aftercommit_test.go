package keyspace

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// slowPeers is a publisher whose peers take a while to confirm a write.
type slowPeers struct {
	fake.Publisher
	delay func() time.Duration
}

func (p slowPeers) Settle(ctx context.Context) error { return clock.Sleep(ctx, p.delay()) }

// delayNextConfirmation makes the next write of node 0 wait a second for its peers.
func (n *nodes) delayNextConfirmation() {
	var delay atomic.Int64
	delay.Store(int64(time.Second))
	n.all[0].records.Publisher = slowPeers{n.publisher(0), func() time.Duration { return time.Duration(delay.Swap(0)) }}
}

// counterLog records the values that transactions publish for each counter.
type counterLog struct {
	mu     sync.Mutex
	values map[string][]int
}

// publish logs the current values of the keys after the commit, as a script would with GET and PUBLISH.
func (l *counterLog) publish(u *Txn, keys ...string) error {
	u.Writing(true)
	for _, key := range keys {
		v, err := u.Get(0, []byte(key))
		if err != nil {
			return err
		}
		count := 0
		if v != nil {
			count, _ = strconv.Atoi(string(v.Members[0]))
		}
		u.AfterCommit(0, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			l.values[key] = append(l.values[key], count)
		})
	}
	return nil
}

func TestAfterCommitRunsInCommitOrder(t *testing.T) {
	const clients, times = 18, 30 // six on each node
	for name, c := range map[string]struct {
		keys    func(client int) []string
		readers bool // every other client publishes without writing
	}{
		"one key":  {keys: func(int) []string { return []string{"a"} }},
		"readers":  {keys: func(int) []string { return []string{"a"} }, readers: true},
		"own key":  {keys: func(c int) []string { return []string{fmt.Sprint(c), "a"} }},
		"ring":     {keys: func(c int) []string { return []string{fmt.Sprint(c % 5), fmt.Sprint((c + 1) % 5)} }},
		"unstable": {keys: func(int) []string { return []string{fmt.Sprint(rand.N(3))} }}, // differs in each attempt
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				n.connect("")
				jitter := func() time.Duration { return rand.N(50 * time.Millisecond) }
				n.store.Inject(writeMethods, func(op *fake.Op) error {
					time.Sleep(jitter() / 10)
					defer time.Sleep(jitter() / 2) // the store's replies overtake each other too
					return op.Apply()
				})
				var logs [3]counterLog
				for i, m := range n.all {
					logs[i].values = map[string][]int{}
					m.records.Publisher = slowPeers{n.publisher(i), jitter}
				}
				n.contend(clients, times, func(u *Txn, client int) (err error) {
					keys := c.keys(client)
					if !c.readers || client%2 == 0 {
						err = increment(u, keys...)
					}
					return errors.Join(err, logs[client%3].publish(u, keys...))
				})
				messages := 0
				for i, m := range n.all {
					if left := len(m.tickets.byKey); left > 0 {
						t.Errorf("node %d still has tickets for %d keys, want none", i, left)
					}
					for key, values := range logs[i].values {
						messages += len(values)
						if !slices.IsSorted(values) {
							t.Errorf("node %d published %v for key %s, want ascending values", i, values, key)
						}
					}
				}
				if want := clients * times * len(c.keys(0)); messages != want {
					t.Errorf("got %d messages, want %d", messages, want)
				}
			})
		})
	}
}

func TestAfterCommitWaitsOnlyForEarlierMessagesOfItsKeys(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.delayNextConfirmation()
		log := counterLog{values: map[string][]int{}}
		var running sync.WaitGroup
		defer running.Wait()
		start := func(key string, want error) {
			running.Go(func() {
				work := func(u *Txn) error { return errors.Join(increment(u, key), log.publish(u, key)) }
				if err := n.all[0].Do(t.Context(), work); !errors.Is(err, want) {
					t.Errorf("Do() = %v, want %v", err, want)
				}
			})
			synctest.Wait()
		}
		expect := func(want string) {
			t.Helper()
			log.mu.Lock()
			defer log.mu.Unlock()
			if got := fmt.Sprint(log.values); got != want {
				t.Errorf("published %s, want %s", got, want)
			}
		}
		start("a", nil)
		n.store.Inject(writeMethods, fake.Fail(store.ErrNoSpace))
		start("a", store.ErrNoSpace)
		n.store.Inject(writeMethods, nil)
		start("a", nil)
		start("b", nil)
		n.contend(1, 1, func(u *Txn, _ int) error { return increment(u, "a") })
		n.expect("a", "3")
		expect("map[b:[1]]")
		running.Wait()
		expect("map[a:[1 2] b:[1]]")
	})
}

func TestEarlierWriteDoesNotCancelExpiryTimer(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var events atomic.Int32
		n.all[0].opts.Publish = func(_, _, _ string) { events.Add(1) }
		if err := n.all[0].SetEvents(t.Context(), expiredEvents|keyeventChannel); err != nil {
			t.Fatal(err)
		}
		n.delayNextConfirmation()
		go n.set(0, "a", text("permanent"))
		synctest.Wait()
		expiring := text("expiring")
		expiring.Expires = time.Now().Add(2 * time.Second)
		n.set(0, "a", expiring)
		time.Sleep(5 * time.Second)
		if got := events.Load(); got != 1 {
			t.Errorf("got %d events for the expiry, want 1", got)
		}
	})
}
