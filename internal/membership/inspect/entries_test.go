package inspect

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// slowTable serves queries for a table that takes a millisecond per entry, and yields its lowest IDs last.
func slowTable(size int) func(context.Context, EntryQuery) (Entries, error) {
	candidates := func(yield func(string, int) bool) {
		for i := size; i > 0 && yield(fmt.Sprintf("%06d", i), i); i-- {
			time.Sleep(time.Millisecond)
		}
	}
	return bounded(func(ctx context.Context, q EntryQuery) (Entries, error) {
		return FirstEntries(ctx, q, candidates, func(int) (Entry, bool) { return Entry{}, true }), nil
	})
}

func TestFirstEntriesServesTablesOfAnySize(t *testing.T) {
	for size, partial := range map[int]bool{3: false, 900: false, 2000: true, 900_000: true} {
		synctest.Test(t, func(t *testing.T) {
			query := slowTable(size)
			list, err := query(t.Context(), EntryQuery{Limit: 3})
			if err != nil || len(list.List) != 3 || list.Partial != partial {
				t.Fatalf("list of %d = %+v, %v, want 3 entries, partial: %t", size, list, err, partial)
			}
			for _, e := range list.List {
				got, err := query(t.Context(), EntryQuery{From: e.ID, Limit: 1, Exact: true})
				if err != nil || len(got.List) != 1 || got.List[0].ID != e.ID || got.Partial {
					t.Errorf("listed entry %s of %d = %+v, %v, want it", e.ID, size, got, err)
				}
			}
			got, err := query(t.Context(), EntryQuery{From: "000000", Limit: 1, Exact: true})
			if err != nil || len(got.List) > 0 || got.Partial != partial {
				t.Errorf("absent entry of %d = %+v, %v, want none, partial: %t", size, got, err, partial)
			}
		})
	}
}
