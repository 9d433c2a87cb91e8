package document

import (
	"context"
	"errors"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// readOften reads the document repeatedly at level Latest and returns the number of store reads.
func (n *nodes) readOften(node int, want string) (fromStore int64) {
	n.t.Helper()
	before := n.store.Calls(fake.Get)
	for range 2 * hotReads {
		time.Sleep(time.Millisecond)
		if got, err := n.all[node].Get(n.t.Context(), "a", ReadOptions{Level: record.Latest}); err != nil ||
			string(got.Body) != want {
			n.t.Fatalf("Get() = %+v, %v, want %q", got, err, want)
		}
	}
	return n.store.Calls(fake.Get) - before
}

func TestWriterWaitsOnlyForUnresponsiveReaders(t *testing.T) {
	for cut, want := range map[bool]time.Duration{false: 0, true: revokeTime} {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			n.put(0, "a", "old")
			n.readOften(1, "old")
			if reads := n.readOften(1, "old"); reads > 0 {
				t.Errorf("got %d store reads under a lease, want 0", reads)
			}
			n.cut.Store(cut)
			began := time.Now()
			if n.put(0, "a", "new"); time.Since(began) != want {
				t.Errorf("partitioned = %v: Put() took %v, want %v", cut, time.Since(began), want)
			}
			n.readOften(1, "new")
		})
	}
}

func TestShortDeadlineWriteSucceedsAfterLeaseExpiry(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.readOften(1, "old")
		n.cut.Store(true)
		for _, want := range []error{store.ErrUnavailable, nil} {
			ctx, cancel := context.WithTimeout(t.Context(), revokeTime/2)
			if _, _, err := n.all[0].Put(ctx, "a", Draft{}, Condition{}); !errors.Is(err, want) {
				t.Errorf("Put() = %v, want %v", err, want)
			}
			cancel()
			time.Sleep(revokeTime)
		}
	})
}

func TestReadLeasesResumeAfterWriterCrash(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.readOften(1, "old")
		begun, err := n.all[0].prepare(t.Context(), []Change{{ID: "a", Delete: true}},
			record.Want{Level: record.Latest})
		if err != nil || n.all[0].stopGrants(t.Context(), &begun.writes[0]) != nil {
			t.Fatal("could not mark the record as revoked:", err)
		}
		time.Sleep(abandonedAfter)
		n.readOften(1, "old")
		if reads := n.readOften(1, "old"); reads > 0 {
			t.Errorf("got %d store reads, want 0", reads)
		}
	})
}
