package sessiondb

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// recordEvents starts recording events and returns a function that lists their causes.
func (n *nodes) recordEvents() func() []proto.Cause {
	var mu sync.Mutex // guards causes
	var causes []proto.Cause
	n.observe = func(item proto.Notification) {
		if e, ok := item.(proto.Event); ok {
			mu.Lock()
			defer mu.Unlock()
			causes = append(causes, e.Cause)
		}
	}
	return func() []proto.Cause {
		mu.Lock()
		defer mu.Unlock()
		return causes
	}
}

// Clients unsubscribe when they learn that a session was destroyed, so that event must not be published while the
// session may still exist.
func TestEventsOmitUncertainWrites(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, nil)
		events := n.recordEvents()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n.store.Inject(fake.Put, fake.Fail(store.ErrAmbiguous))
		if _, err := n.all[0].Delete(short, s.ID()); !errors.Is(err, ErrOutcomeUnknown) {
			t.Error(err)
		}
		n.store.Inject(fake.Put, nil)
		n.load(1, s.ID())

		short, cancel = context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		n.store.Inject(fake.Put, fake.Fail(store.ErrAmbiguous))
		s.Set("x", Bytes(nil))
		if err := n.all[0].Commit(short, s, Request{}); !errors.Is(err, ErrOutcomeUnknown) {
			t.Error(err)
		}
		if got := events(); len(got) > 0 {
			t.Errorf("got events %v, want none", got)
		}
	})
}

func TestEventsPublishedOnceAfterLostReply(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s, other := n.create(0, nil), n.create(0, nil)
		events := n.recordEvents()
		lost := false
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			err := op.Apply()
			if !lost {
				lost = true
				return store.ErrAmbiguous
			}
			return err
		})
		s.Set("x", Bytes(nil))
		if err := n.all[0].Commit(t.Context(), s, Request{}); err != nil {
			t.Fatal(err)
		}
		n.loseDeletes(1, nil)
		if _, err := n.all[0].Delete(t.Context(), s.ID()); err != nil {
			t.Fatal(err)
		}
		n.loseDeletes(1, nil)
		_, err := n.all[0].DeleteWith(t.Context(), other.ID(), rules.DeleteOptions{IfMatch: other.Version()})
		if err != nil {
			t.Fatal(err)
		}
		expiring := n.create(0, nil)
		n.loseDeletes(1, nil)
		time.Sleep(time.Hour)
		n.expectGone(1, expiring.ID())
		if got := events(); !slices.Equal(got, []proto.Cause{
			proto.Changed, proto.Destroyed, proto.Destroyed, proto.Created, proto.Expired,
		}) {
			t.Errorf("got events %v, want changed, destroyed twice, created and expired", got)
		}
	})
}
