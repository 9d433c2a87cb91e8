package crashtest

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/crash"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestDeletesWorkWithoutSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := &world{t: t}, t.Context()
		var full atomic.Bool
		w.shards.Refuse = func(method fake.Method, _ proto.Key) error {
			if method == fake.Put && full.Load() {
				return &store.RefusedError{Reason: "full", Cause: store.ErrNoSpace}
			}
			return nil
		}
		w.start()
		defer func() { w.stop() }()
		first, err := w.sessions.Create(ctx, sessiondb.Draft{User: "user"})
		w.check(err)
		second, err := w.sessions.Create(ctx, sessiondb.Draft{User: "user"})
		w.check(err)
		_, _, err = w.documents.Put(ctx, "d", document.Draft{}, document.Condition{})
		w.check(err)
		full.Store(true)

		_, err = w.sessions.Delete(ctx, first.ID())
		w.check(err)
		_, err = w.sessions.Delete(record.WithOperation(ctx, w.documents.Operation(nil, "key")), second.ID())
		w.check(err)
		if _, _, err := w.documents.Delete(ctx, "d", document.Condition{}); !errors.Is(err, store.ErrNoSpace) {
			t.Errorf("Delete() of a document whose creation may be resent = %v, want ErrNoSpace", err)
		}
		time.Sleep(7 * time.Second)
		_, _, err = w.documents.Delete(ctx, "d", document.Condition{})
		w.check(err)

		deleted := []subject{{sessionKind, first.ID()}, {sessionKind, second.ID()}, {documentKind, "d"}}
		for _, source := range []string{"cache", "store"} {
			for _, s := range deleted {
				if got := w.read(s); got != crash.Absent {
					t.Errorf("%v is %q in the %s, want it absent", s, got, source)
				}
			}
			w.stop()
			w.start()
		}
	})
}

// A full bucket cannot read the values that it has evicted.
func TestLogoutWorksWithoutSpaceForReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, ctx := &world{t: t}, t.Context()
		var full atomic.Bool
		w.shards.Refuse = func(method fake.Method, _ proto.Key) error {
			if method != fake.Delete && full.Load() {
				return &store.RefusedError{Reason: "full", Cause: store.ErrNoSpace}
			}
			return nil
		}
		w.start()
		defer func() { w.stop() }()
		uncached, err := w.sessions.Create(ctx, sessiondb.Draft{})
		w.check(err)
		w.stop()
		w.start()
		loaded, err := w.sessions.Create(ctx, sessiondb.Draft{})
		w.check(err)
		full.Store(true)

		_, err = w.sessions.Delete(ctx, uncached.ID())
		w.check(err)
		_, err = w.sessions.DeleteWith(ctx, loaded.ID(), rules.DeleteOptions{Proof: loaded.Proof()})
		w.check(err)
		if left := w.shards.Keys(); len(left) > 0 {
			t.Errorf("keys after the logouts = %v, want none", left)
		}
	})
}
