package document

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func TestPutIsVisibleOnEveryNode(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, id := range []string{"a", "with/slash", "#hash", "\xff", strings.Repeat("long", 256)} {
			draft := Draft{ContentType: "text/plain", Body: []byte("first")}
			written, created, err := n.all[0].Put(t.Context(), id, draft, Condition{})
			if err != nil || !created {
				t.Fatalf("Put(%.20q): created = %t, err = %v; want true, nil", id, created, err)
			}
			for i, m := range n.all {
				got, err := m.Get(t.Context(), id, ReadOptions{})
				if err != nil || got.ID != id || got.Version != written.Version || got.ContentType != "text/plain" ||
					string(got.Body) != "first" {
					t.Errorf("Get(%.20q) on node %d = %+v, %v; want the written document", id, i, got, err)
				}
			}
			_, created, err = n.all[1].Put(t.Context(), id, Draft{Body: []byte("second")}, Condition{})
			if err != nil || created {
				t.Errorf("second Put(%.20q): created = %t, err = %v; want false, nil", id, created, err)
			}
			for i := range n.all {
				n.expect(i, id, "second")
			}
		}
	})
}

func TestGetServesDocumentsAndTombstonesFromCache(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "live", "x")
		n.put(0, "dead", "x")
		if _, _, err := n.all[0].Delete(t.Context(), "dead", Condition{}); err != nil {
			t.Fatal(err)
		}
		gets := n.store.Calls(fake.Get)
		n.expect(0, "live", "x")
		if _, err := n.all[0].Get(t.Context(), "dead", ReadOptions{}); !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
		if asked := n.store.Calls(fake.Get) - gets; asked != 0 {
			t.Errorf("got %d store reads, want 0", asked)
		}
	})
}

func TestRecreatedDocumentNeverRegresses(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		last := proto.Version(0)
		grown := func(what string, v proto.Version) {
			t.Helper()
			if v <= last {
				t.Fatalf("%s has version %d, want above %d", what, v, last)
			}
			last = v
		}
		for round := range 20 {
			body := strconv.Itoa(round)
			grown("the document", n.put(round%3, "a", body).Version)
			for i := range n.all {
				n.expect(i, "a", body)
			}
			end, _, err := n.all[(round+1)%3].Delete(t.Context(), "a", Condition{})
			if err != nil {
				t.Fatal(err)
			}
			grown("the tombstone", end)
			if since := n.expectNone("a"); since != end {
				t.Errorf("the delete returned version %d, but readers get version %d", end, since)
			}
			if again, _, err := n.all[round%3].Delete(t.Context(), "a", Condition{}); err != nil || again != end {
				t.Errorf("second Delete() = version %d, want %d; err = %v", again, end, err)
			}
		}
	})
}

func TestGetHonorsTokenWithoutInvalidations(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.expect(1, "a", "old")
		n.cut.Store(true)
		end, _, err := n.all[0].Delete(t.Context(), "a", Condition{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[1].Get(t.Context(), "a", ReadOptions{After: end}); !errors.Is(err, ErrNotFound) {
			t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
		}
		made := n.put(0, "a", "new")
		if got, err := n.all[1].Get(t.Context(), "a", ReadOptions{After: made.Version}); err != nil ||
			string(got.Body) != "new" {
			t.Errorf("Get() after recreating = %+v, %v; want the new body", got, err)
		}
	})
}

// A node that missed an invalidation may hold a stale cache entry, which must not decide the outcome of a delete or a
// condition.
func TestWritesIgnoreStaleCacheEntry(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "x")
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
			t.Fatal(err)
		}
		n.cut.Store(true)
		made := n.put(0, "a", "y")
		_, _, err := n.all[1].Put(t.Context(), "a", Draft{Body: []byte("z")}, Condition{Version: made.Version})
		if err != nil {
			t.Errorf("Put() with the current version = %v, want nil", err)
		}
		n.put(2, "a", "w")
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[0].Get(t.Context(), "a", ReadOptions{Level: record.Latest}); !errors.Is(err, ErrNotFound) {
			t.Errorf("Get() after Delete = %v, want ErrNotFound", err)
		}
	})
}

func TestConditions(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for round, name := range []string{"never there", "deleted"} {
			for _, c := range []Condition{{Exists: true}, {Version: 7}, {Version: 7, Exists: true}} {
				var conflict *ConflictError
				if _, _, err := n.all[1].Put(t.Context(), "a", Draft{}, c); !errors.As(err, &conflict) ||
					conflict.Current != 0 {
					t.Errorf("%s: Put(%+v) = %v, want a conflict at version 0", name, c, err)
				}
				if _, _, err := n.all[1].Delete(t.Context(), "a", c); !errors.Is(err, ErrConflict) {
					t.Errorf("%s: Delete(%+v) = %v, want ErrConflict", name, c, err)
				}
			}
			made, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{Absent: true})
			if err != nil || !created {
				t.Fatalf("%s: Put(): created = %t, err = %v; want true, nil", name, created, err)
			}
			for _, c := range []Condition{{Absent: true}, {Version: made.Version - 1}, {Version: made.Version + 1}} {
				var conflict *ConflictError
				if _, _, err := n.all[1].Put(t.Context(), "a", Draft{}, c); !errors.As(err, &conflict) ||
					conflict.Current != made.Version {
					t.Errorf("at version %d: Put(%+v) = %v, want a conflict at that version", made.Version, c, err)
				}
			}
			n.expect(2, "a", "x")
			_, _, err = n.all[round].Delete(t.Context(), "a", Condition{Version: made.Version, Exists: true})
			if err != nil {
				t.Error(err)
			}
		}
	})
}

func TestConcurrentConditionalPutsHaveOneWinner(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		condition := Condition{Absent: true}
		for round := range 10 {
			var won atomic.Pointer[Document]
			var writers sync.WaitGroup
			for i := range 12 {
				writers.Go(func() {
					written, _, err := n.all[i%3].Put(t.Context(), "a", Draft{Body: []byte(strconv.Itoa(i))}, condition)
					switch {
					case err == nil && !won.CompareAndSwap(nil, written):
						t.Errorf("round %d: several Puts succeeded, want one", round)
					case err != nil && !errors.Is(err, ErrConflict):
						t.Error(err)
					}
				})
			}
			writers.Wait()
			if won.Load() == nil {
				t.Fatalf("round %d: no Put succeeded, want one", round)
			}
			for i := range n.all {
				n.expect(i, "a", string(won.Load().Body))
			}
			condition = Condition{Version: won.Load().Version}
		}
	})
}

// Each CAS increment is applied exactly once, even if store requests and responses are lost.
func TestPutAppliesOnceDespiteAmbiguousWrites(t *testing.T) {
	for _, lost := range []string{"responses", "requests"} {
		t.Run(lost, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				n.put(0, "n", "0")
				var calls atomic.Int64
				n.store.Inject(writes, func(op *fake.Op) error {
					lose := calls.Add(1)%3 == 0
					if lose && lost == "requests" {
						return store.ErrAmbiguous
					}
					err := op.Apply()
					if lose {
						return fmt.Errorf("%w: response lost", store.ErrAmbiguous)
					}
					return err
				})
				var acknowledged, unknown atomic.Int64
				var writers sync.WaitGroup
				for i := range 6 {
					writers.Go(func() {
						for done := 0; done < 20; {
							m := n.all[i%3]
							got, err := m.Get(t.Context(), "n", ReadOptions{Level: record.Latest})
							if err != nil {
								t.Error(err)
								return
							}
							count, _ := strconv.Atoi(string(got.Body))
							_, _, err = m.Put(t.Context(), "n", Draft{Body: []byte(strconv.Itoa(count + 1))},
								Condition{Version: got.Version})
							switch {
							case err == nil:
								acknowledged.Add(1)
								done++
							case errors.Is(err, ErrOutcomeUnknown):
								unknown.Add(1)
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
				got, err := n.all[0].Get(t.Context(), "n", ReadOptions{Level: record.Latest})
				if err != nil {
					t.Fatal(err)
				}
				if count, _ := strconv.ParseInt(string(got.Body), 10, 64); count < acknowledged.Load() ||
					count > acknowledged.Load()+unknown.Load() {
					t.Errorf("the counter is %d after %d acknowledged and %d unknown increments", count,
						acknowledged.Load(), unknown.Load())
				}
			})
		})
	}
}

func TestPutAndDeleteResolveAmbiguousWrites(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var calls atomic.Int64
		n.store.Inject(writes, func(op *fake.Op) error {
			if calls.Add(1)%2 == 0 {
				return op.Apply()
			}
			_ = op.Apply()
			return store.ErrAmbiguous
		})
		_, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{Absent: true})
		if err != nil || !created {
			t.Errorf("Put(): created = %t, err = %v; want true, nil", created, err)
		}
		n.expect(1, "a", "x")
		calls.Store(0)
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{Exists: true}); err != nil {
			t.Error(err)
		}
		n.expectNone("a")
	})
}

// A create request is lost and another client creates the document. The first create must fail.
func TestLostCreateConflictsWithLaterCreate(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var first atomic.Bool
		n.store.Inject(writes, func(op *fake.Op) error {
			if !first.CompareAndSwap(false, true) {
				return op.Apply()
			}
			n.put(1, "a", "other")
			return store.ErrAmbiguous
		})
		_, _, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("mine")}, Condition{Absent: true})
		if !errors.Is(err, ErrConflict) {
			t.Errorf("error %v, want ErrConflict", err)
		}
		n.expect(0, "a", "other")
	})
}

func TestTTLIsExact(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, ttl := range []time.Duration{time.Second, 31 * 24 * time.Hour, 400 * 24 * time.Hour} {
			written, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x"), TTL: ttl}, Condition{})
			if err != nil || !created {
				t.Fatalf("Put() with TTL %s: created = %t, err = %v; want true, nil", ttl, created, err)
			}
			time.Sleep(ttl - time.Millisecond)
			for i := range n.all {
				n.expect(i, "a", "x")
			}
			time.Sleep(time.Millisecond)
			if end := n.expectNone("a"); end <= written.Version {
				t.Errorf("TTL %s: tombstone version = %d, want above %d", ttl, end, written.Version)
			}
		}
	})
}

func TestPutWithoutTTLClearsExpiry(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		if _, _, err := n.all[0].Put(t.Context(), "a", Draft{TTL: time.Second}, Condition{}); err != nil {
			t.Fatal(err)
		}
		n.put(1, "a", "x")
		time.Sleep(1000 * time.Hour)
		n.expect(2, "a", "x")
	})
}

func TestEventsArePublishedOnceInVersionOrder(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "1")
		n.put(1, "a", "2")
		if _, _, err := n.all[2].Delete(t.Context(), "a", Condition{}); err != nil {
			t.Fatal(err)
		}
		if _, _, err := n.all[0].Put(t.Context(), "a", Draft{TTL: time.Second}, Condition{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		var readers sync.WaitGroup
		for i := range 9 {
			readers.Go(func() { _, _ = n.all[i%3].Get(t.Context(), "a", ReadOptions{}) })
		}
		readers.Wait()
		n.put(1, "a", "3")
		synctest.Wait()

		var causes []string
		last := proto.Version(0)
		for _, e := range n.events {
			causes = append(causes, e.Cause.String())
			if e.Previous != last || e.Version <= last || e.Dead() {
				t.Errorf("%s event has Version %d and Previous %d, want it to follow %d", e.Cause, e.Version,
					e.Previous, last)
			}
			last = e.Version
		}
		want := []string{"created", "changed", "destroyed", "created", "expired", "created"}
		if !slices.Equal(causes, want) {
			t.Errorf("events %v, want %v", causes, want)
		}
	})
}

func TestUnreadDocumentExpiresOnTime(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var deadline time.Time
		for node, ttl := range []time.Duration{time.Hour, time.Minute, time.Second} { // ever earlier deadlines
			deadline = time.Now().Add(ttl)
			if _, _, err := n.all[node%2].Put(t.Context(), "a", Draft{TTL: ttl}, Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Until(deadline) - time.Millisecond)
		synctest.Wait()
		if last := n.last(); last.Cause != proto.Changed {
			t.Errorf("last event before the deadline = %s, want changed", last.Cause)
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if last := n.last(); last.Cause != proto.Expired {
			t.Errorf("last event at the deadline = %s, want expired", last.Cause)
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if len(n.events) != 4 {
			t.Errorf("got events %+v, want 4", n.events)
		}
	})
}

func TestPutRejectsInvalidDocument(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "x")
		puts := n.store.Calls(writes)
		for name, c := range map[string]struct {
			id    string
			draft Draft
			want  error
		}{
			"no id":                 {"", Draft{}, ErrInvalid},
			"id too long":           {strings.Repeat("i", 1025), Draft{}, ErrInvalid},
			"body too large":        {"a", Draft{Body: make([]byte, 1001)}, ErrTooLarge},
			"content type too long": {"a", Draft{ContentType: strings.Repeat("t", 257)}, ErrInvalid},
			"TTL too short":         {"a", Draft{TTL: time.Millisecond}, ErrInvalid},
			"TTL too long":          {"a", Draft{TTL: 1 << 62}, ErrInvalid},
			"negative TTL":          {"a", Draft{TTL: -time.Hour}, ErrInvalid},
		} {
			if _, _, err := n.all[1].Put(t.Context(), c.id, c.draft, Condition{}); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
		if n.store.Calls(writes) != puts {
			t.Error("an invalid Put wrote to the store")
		}
		n.expect(2, "a", "x")
	})
}

func TestCorruptRecordIsReportedAndOverwritable(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "sound", "x")
		for _, id := range []string{"a", "b"} {
			_, err := n.store.Store.Put(t.Context(), n.all[0].key(id), []byte("not a record"),
				store.PutOptions{TTL: time.Hour})
			if err != nil {
				t.Fatal(err)
			}
			if _, err := n.all[1].Get(t.Context(), id, ReadOptions{}); !errors.Is(err, ErrCorrupt) {
				t.Errorf("Get() = %v, want ErrCorrupt", err)
			}
			if _, _, err := n.all[1].Put(t.Context(), id, Draft{}, Condition{Version: 7}); !errors.Is(err, ErrCorrupt) {
				t.Errorf("conditional Put() = %v, want ErrCorrupt", err)
			}
		}
		n.put(2, "a", "y")
		n.expect(1, "a", "y")
		if _, _, err := n.all[2].Delete(t.Context(), "b", Condition{}); err != nil {
			t.Error(err)
		}
		n.expectNone("b")
		n.expect(1, "sound", "x")
	})
}

// Clock skew gives a document a version in the future. Later versions must still be higher, even after the store has
// collected the record.
func TestVersionsIncreaseDespiteClockSkew(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		ahead := proto.NewClock(func() time.Time { return time.Now().Add(time.Hour) })
		engine := record.New(record.Options{Store: n.store, Publisher: n.publisher(2), Writer: 9, Clock: ahead})
		wrong, err := New(Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer wrong.Close()
		if _, _, err := wrong.Put(t.Context(), "a", Draft{}, Condition{}); err != nil {
			t.Fatal(err)
		}
		end, _, err := n.all[0].Delete(t.Context(), "a", Condition{})
		if err != nil {
			t.Fatal(err)
		}
		for _, pause := range []time.Duration{5 * time.Minute, 20 * time.Minute, 20 * time.Minute, 3 * time.Hour} {
			time.Sleep(pause)
			n.put(1, "other", "so that the store collects")
			if made := n.put(0, "a", "x").Version; made <= end {
				t.Fatalf("version = %d, want above %d", made, end)
			}
			if end, _, err = n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestDelayedCreateIsFencedByDelete(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, state := range []string{"never existed", "deleted before"} {
			var late func() error
			n.store.Inject(writes, func(op *fake.Op) error {
				late = op.Apply
				return store.ErrAmbiguous
			})
			_, _, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{})
			if !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("%s: Put() = %v, want ErrOutcomeUnknown", state, err)
			}
			n.store.Inject(writes, nil)
			if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
				t.Error(err)
			}
			if err := late(); !errors.Is(err, store.ErrConflict) {
				t.Errorf("%s: delayed write = %v, want ErrConflict", state, err)
			}
			n.expectNone("a")
		}
	})
}

func TestDeletedDocumentHoldsNoTimer(t *testing.T) {
	for node := range 2 {
		onVirtualTime(t, func(t *testing.T, n *nodes) {
			writer := n.all[0]
			_, _, err := writer.Put(t.Context(), "a", Draft{TTL: time.Hour}, Condition{})
			if err != nil || writer.Timers() != 1 {
				t.Fatalf("Put() = %v with %d timers, want nil with 1", err, writer.Timers())
			}
			_, _, err = n.all[node].Delete(t.Context(), "a", Condition{})
			time.Sleep(time.Millisecond)
			if err != nil || writer.Timers() != 0 {
				t.Errorf("Delete() on node %d = %v with %d timers, want nil with 0", node, err, writer.Timers())
			}
		})
	}
}
