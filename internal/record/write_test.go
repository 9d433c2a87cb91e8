package record

import (
	"errors"
	"slices"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestPutCachesAndPublishes(t *testing.T) {
	run(t, func(f *fixture) {
		if err := f.put(at(2, "two"), store.Any); err != nil {
			t.Fatal(err)
		}
		f.expect("read", f.get(Want{}), "two")
		f.expectReads(0)
		if want := (proto.Invalidate{Key: f.key, Version: 2}); len(f.published) != 1 || f.published[0] != want {
			t.Errorf("published %v, want one invalidation at version 2", f.published)
		}
	})
}

func TestPutConflictEvictsWithoutPublishing(t *testing.T) {
	run(t, func(f *fixture) {
		entry, err := f.cache.Get(f.t.Context(), f.key, Want{})
		if err != nil {
			t.Fatal(err)
		}
		f.storeWrite(at(2, "two"))
		if err := f.put(at(3, "three"), entry.CAS); !errors.Is(err, store.ErrConflict) {
			t.Fatalf("Put() = %v, want ErrConflict", err)
		}
		f.expect("read", f.get(Want{Level: Local}), "two")
		if len(f.published) != 0 {
			t.Errorf("published %v, want nothing", f.published)
		}
	})
}

func TestAmbiguousPutEvictsAndPublishes(t *testing.T) {
	run(t, func(f *fixture) {
		f.get(Want{})
		f.store.Inject(fake.Put, fake.FailAfter(store.ErrAmbiguous))
		if err := f.put(at(2, "two"), store.Any); !errors.Is(err, store.ErrAmbiguous) {
			t.Fatalf("Put() = %v, want ErrAmbiguous", err)
		}
		f.expect("read", f.get(Want{Level: Local}), "two")
		want := []proto.Notification{proto.Invalidate{Key: f.key, Version: 2}, proto.Unsettled{Key: f.key, Version: 2}}
		if !slices.Equal(f.published, want) {
			t.Errorf("published %v, want %v", f.published, want)
		}
	})
}
