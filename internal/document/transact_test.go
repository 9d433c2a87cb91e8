package document

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func draft(body string) *Draft { return &Draft{Body: []byte(body)} }

func TestTransactIsAtomic(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		rate, a, old := n.put(0, "rate", "2"), n.put(0, "a", "1"), n.put(0, "old", "x")
		for i := range n.all { // warm every cache
			n.expect(i, "a", "1")
			n.expect(i, "old", "x")
		}
		changes := []Change{
			{ID: "rate", Condition: Condition{Version: rate.Version}},
			{ID: "a", Condition: Condition{Version: a.Version}, Draft: draft("2")},
			{ID: "new", Condition: Condition{Absent: true}, Draft: draft("3")},
			{ID: "old", Condition: Condition{Version: old.Version}, Delete: true},
			{ID: "never there", Delete: true},
		}
		written, _, err := n.all[1].Transact(t.Context(), changes)
		if err != nil {
			t.Fatal(err)
		}
		for i := range n.all {
			n.expect(i, "a", "2")
			n.expect(i, "new", "3")
		}
		if end := n.expectNone("old"); end != written[3].Version || written[0].Version != 0 || written[4].Version == 0 {
			t.Errorf("Transact() = %v, want only writes to have versions, and the tombstone at %s", written, end)
		}
		causes := map[string]proto.Cause{}
		for _, event := range n.events[3:] {
			causes[event.Key.ID] = event.Cause
		}
		if len(causes) != 3 || causes["a"] != proto.Changed || causes["new"] != proto.Created ||
			causes["old"] != proto.Destroyed {
			t.Errorf("subscribers got %v, want a changed, new created and old destroyed", causes)
		}

		changes[2] = Change{ID: "another", Draft: draft("x")}
		changes[3] = Change{ID: "yet another", Draft: draft("x")}
		var conflict *ConflictError
		if _, _, err := n.all[2].Transact(t.Context(), changes); !errors.As(err, &conflict) || conflict.ID != "a" ||
			conflict.Current != written[1].Version {
			t.Errorf("Transact() with a stale version = %v, want a conflict on a", err)
		}
		n.expectNone("another")
		n.expectNone("yet another")
	})
}

func TestTransactPreventsWriteSkew(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for round := range 20 {
			a, b := "a"+strconv.Itoa(round), "b"+strconv.Itoa(round)
			seen := map[string]proto.Version{a: n.put(0, a, "on call").Version, b: n.put(1, b, "on call").Version}
			var won atomic.Int64
			var running sync.WaitGroup
			for i := range 6 {
				running.Go(func() {
					leaves, stays := a, b
					if i%2 == 0 {
						leaves, stays = b, a
					}
					_, _, err := n.all[i%3].Transact(t.Context(), []Change{
						{ID: stays, Condition: Condition{Version: seen[stays]}},
						{ID: leaves, Condition: Condition{Version: seen[leaves]}, Draft: draft("off")},
					})
					if err == nil {
						won.Add(1)
					} else if !errors.Is(err, ErrConflict) {
						t.Error(err)
					}
				})
			}
			running.Wait()
			if won.Load() != 1 {
				t.Fatalf("round %d: %d transactions succeeded, want 1", round, won.Load())
			}
		}
	})
}

// Each transaction increments two documents, and must be applied exactly once even if a request or response is lost.
func TestTransactAppliesOnceDespiteAmbiguousWrites(t *testing.T) {
	for _, lost := range []string{"responses", "requests"} {
		t.Run(lost, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				n.put(0, "a", "0")
				n.put(0, "b", "0")
				var calls atomic.Int64
				n.store.Inject(writes, func(op *fake.Op) error {
					if calls.Add(1)%3 != 0 {
						return op.Apply()
					}
					if lost == "responses" {
						_ = op.Apply()
					}
					return store.ErrAmbiguous
				})
				var writers sync.WaitGroup
				for i := range 6 {
					writers.Go(func() {
						for done := 0; done < 10; {
							var changes []Change
							for _, id := range []string{"a", "b"} {
								d, err := n.all[i%3].Get(t.Context(), id, ReadOptions{})
								if err != nil {
									t.Error(err)
									return
								}
								count, _ := strconv.Atoi(string(d.Body))
								changes = append(changes,
									Change{ID: id, Condition: Condition{Version: d.Version},
										Draft: draft(strconv.Itoa(count + 1))})
							}
							_, _, err := n.all[i%3].Transact(t.Context(), changes)
							switch {
							case err == nil:
								done++
							case !errors.Is(err, ErrConflict):
								t.Error(err)
								return
							}
						}
					})
				}
				writers.Wait()
				n.store.Inject(writes, nil)
				for i := range n.all {
					n.expect(i, "a", "60")
					n.expect(i, "b", "60")
				}
			})
		})
	}
}

func TestTransactRejectsInvalidChanges(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		fine := Change{ID: "a", Draft: draft("x")}
		many := []Change{fine}
		for i := range store.PortableChanges {
			many = append(many, Change{ID: strconv.Itoa(i), Draft: draft("x")})
		}
		for name, c := range map[string]struct {
			changes []Change
			want    error
		}{
			"twice":    {[]Change{fine, {ID: "a", Delete: true}}, ErrInvalid},
			"no id":    {[]Change{fine, {Delete: true}}, ErrInvalid},
			"too many": {many, ErrInvalid},
			"too long": {[]Change{fine, {ID: "b", Draft: &Draft{Body: make([]byte, 1001)}}}, ErrTooLarge},
		} {
			if _, _, err := n.all[0].Transact(t.Context(), c.changes); !errors.Is(err, c.want) {
				t.Errorf("%s: Transact() = %v, want %v", name, err, c.want)
			}
		}
		n.expectNone("a")
	})
}
