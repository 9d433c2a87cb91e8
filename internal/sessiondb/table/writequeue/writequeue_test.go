package writequeue

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/proto"
	"klatch/store"
)

var key = proto.NewKey(proto.DefaultTenant, proto.KindUser, "ann")

// onTwoNodes runs a test in virtual time, and checks that it leaves no queue behind.
func onTwoNodes(t *testing.T, test func(t *testing.T, a, b *Queues)) {
	synctest.Test(t, func(t *testing.T) {
		var nodes [2]*Queues
		for i := range nodes {
			self := proto.Sender{Incarnation: uint64(i + 1)}
			nodes[i] = New(self.Incarnation, func(n ...proto.Notification) {
				nodes[1-i].Receive(self, n[0].(proto.NextWriter))
			})
		}
		test(t, nodes[0], nodes[1])
		time.Sleep(time.Minute)
		synctest.Wait()
		if got := len(nodes[0].queues) + len(nodes[1].queues); got != 0 {
			t.Errorf("%d queues remain, want 0", got)
		}
	})
}

func awaitAfter(t *testing.T, qs *Queues, want time.Duration) *Place {
	t.Helper()
	began := time.Now()
	turn, err := qs.Await(t.Context(), key)
	if got := time.Since(began); err != nil || got != want {
		t.Fatalf("Await() = %v after %s, want a turn after %s", err, got, want)
	}
	return turn
}

func TestAwaitOrdersWritersOfAllNodes(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, b *Queues) {
		first := awaitAfter(t, a, 0)
		first.Conflicted()
		var got []int
		var writers sync.WaitGroup
		for i, qs := range []*Queues{b, a, b, a} {
			writers.Go(func() {
				if turn, err := qs.Await(t.Context(), key); err == nil {
					got = append(got, i)
					turn.End()
				}
			})
			synctest.Wait()
		}
		writers.Go(func() {
			defer b.AwaitUrgent(t.Context(), key).End()
			got = append(got, 4)
		})
		synctest.Wait()
		first.End()
		writers.Wait()
		if want := []int{0, 4, 1, 2, 3}; !slices.Equal(got, want) {
			t.Errorf("got the order %v, want %v", got, want)
		}
	})
}

func TestAwaitPublishesNothingWithoutConflict(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, b *Queues) {
		defer awaitAfter(t, a, 0).End()
		if len(b.queues) != 0 {
			t.Error("the peer has received a ticket")
		}
	})
}

func TestAwaitOutlastsHungWriterAndFailedPeer(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, b *Queues) {
		hung := awaitAfter(t, a, 0)
		awaitAfter(t, a, maxHold).End()
		hung.Conflicted()
		awaitAfter(t, b, maxHold).End()
		synctest.Wait()
		a.Receive(proto.Sender{Incarnation: 3}, proto.NextWriter{Key: key, Ticket: 7})
		awaitAfter(t, a, maxHold).End()
		awaitAfter(t, a, 0).End()
	})
}

func TestAwaitShedsOverload(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, _ *Queues) {
		for range maxWaiting {
			go a.AwaitUrgent(t.Context(), key)
		}
		synctest.Wait()
		began := time.Now()
		if _, err := a.Await(t.Context(), key); !errors.Is(err, store.ErrOverloaded) || time.Since(began) != 0 {
			t.Errorf("Await() = %v after %s, want ErrOverloaded at once", err, time.Since(began))
		}
		a.AwaitUrgent(t.Context(), key).End()
		if got := time.Since(began); got != maxWait/2 {
			t.Errorf("AwaitUrgent() took %s, want %s", got, maxWait/2)
		}
		began = time.Now()
		if _, err := a.Await(t.Context(), key); !errors.Is(err, store.ErrOverloaded) || time.Since(began) != maxWait {
			t.Errorf("Await() = %v after %s, want ErrOverloaded after %s", err, time.Since(began), maxWait)
		}
		time.Sleep(maxWaiting * maxHold)
	})
}

func TestReceiveLimitsQueues(t *testing.T) {
	onTwoNodes(t, func(t *testing.T, a, _ *Queues) {
		for i := range maxQueues + 1 {
			a.Receive(proto.Sender{Incarnation: 3}, proto.NextWriter{Key: proto.Key{ID: fmt.Sprint(i)}, Ticket: 1})
		}
		a.mu.Lock()
		defer a.mu.Unlock()
		if got := len(a.queues); got != maxQueues {
			t.Errorf("got %d queues, want %d", got, maxQueues)
		}
	})
}
