package corruption

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCorruptBytesAreKeptForAWeek(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Store: memory.New(memory.Options{}), Problems: health.New(zap.NewNop()), Logger: zap.NewNop()})
		defer s.Close()
		Report(s, proto.NewKey("t", proto.KindDocument, "cart"), []byte("bytes"), proto.ErrCorrupt)
		time.Sleep(7*24*time.Hour - time.Second)
		for _, want := range []int{1, 0} {
			got := 0
			count := func(proto.Key, store.Record) error { got++; return nil }
			err := store.List(t.Context(), s, proto.Key{Tenant: "t", Kind: proto.KindQuarantine}, count)
			if err != nil || got != want {
				t.Errorf("List() found %d records, %v; want %d", got, err, want)
			}
			time.Sleep(2 * time.Second)
		}
	})
}

func TestCorruptRecordIsReportedAndQuarantinedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, logs := observer.New(zap.ErrorLevel)
		problems := health.New(zap.NewNop())
		backing := fake.NewStore(memory.New(memory.Options{}))
		backing.Inject(fake.Get, func(op *fake.Op) error { // all user records are corrupt
			err := op.Apply()
			if err == nil && op.Key.Kind == proto.KindUser {
				return store.ErrCorrupt
			}
			return err
		})
		s := New(Options{Store: backing, Problems: problems, Logger: zap.New(core)})
		defer s.Close()
		user, cart := proto.NewKey("t", proto.KindUser, "ann"), proto.NewKey("t", proto.KindDocument, "cart")
		for _, key := range []proto.Key{user, cart} {
			_, err := s.Put(t.Context(), key, []byte("bytes of "+key.ID), store.PutOptions{TTL: store.Forever})
			if err != nil {
				t.Fatal(err)
			}
		}
		for range 3 {
			_, _ = s.Get(t.Context(), user)
			read, err := s.Get(t.Context(), cart)
			if err != nil {
				t.Fatal(err)
			}
			Report(s, cart, read.Value, proto.ErrCorrupt) // as if decoding had failed
		}
		synctest.Wait()

		var copies []string
		prefix := proto.Key{Tenant: "t", Kind: proto.KindQuarantine}
		err := store.List(t.Context(), s, prefix, func(_ proto.Key, r store.Record) error {
			copies = append(copies, string(r.Value))
			return nil
		})
		if slices.Sort(copies); err != nil || !slices.Equal(copies, []string{"bytes of ann", "bytes of cart"}) {
			t.Errorf("quarantined %q, %v; want the bytes of ann and cart", copies, err)
		}
		if counts := s.Counts(); logs.Len() != 2 || counts[proto.KindUser] != 3 || counts[proto.KindDocument] != 3 {
			t.Errorf("%d log lines, want one for each record; counts %v, want 3", logs.Len(), counts)
		}
		if !problems.Has(health.StoreCorrupt) {
			t.Error("StoreCorrupt is not set")
		}
		time.Sleep(quiet + time.Second)
		if problems.Has(health.StoreCorrupt) {
			t.Error("StoreCorrupt is still set after the quiet period")
		}
	})
}
