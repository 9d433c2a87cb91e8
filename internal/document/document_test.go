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

func TestADocumentIsTheSameOnEveryNode(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, id := range []string{"a", "with/slash", "#hash", "\xff", strings.Repeat("long", 256)} {
			draft := Draft{ContentType: "text/plain", Body: []byte("first")}
			written, created, err := n.all[0].Put(t.Context(), id, draft, Condition{})
			if err != nil || !created {
				t.Fatalf("%.20q: created %t, %v", id, created, err)
			}
			for i, m := range n.all {
				got, err := m.Get(t.Context(), id, ReadOptions{})
				if err != nil || got.ID != id || got.Version != written.Version || got.ContentType != "text/plain" || string(got.Body) != "first" {
					t.Errorf("%.20q on node %d: %+v, %v", id, i, got, err)
				}
			}
			if _, created, err = n.all[1].Put(t.Context(), id, Draft{Body: []byte("second")}, Condition{}); err != nil || created {
				t.Errorf("%.20q: created again %t, %v", id, created, err)
			}
			for i := range n.all {
				n.expect(i, id, "second")
			}
		}
	})
}

func TestWarmReadsAskTheStoreNothingAlsoForWhatWasDeleted(t *testing.T) {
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
			t.Errorf("%d reads of the store", asked)
		}
	})
}

func TestADeletedDocumentMadeAnewIsNeverSeenAsItWas(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		last := proto.Version(0)
		grown := func(what string, v proto.Version) {
			t.Helper()
			if v <= last {
				t.Fatalf("%s has version %d after %d", what, v, last)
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
			grown("its end", end)
			if since := n.expectNone("a"); since != end {
				t.Errorf("the delete returned version %d, but readers get version %d", end, since)
			}
			if again, _, err := n.all[round%3].Delete(t.Context(), "a", Condition{}); err != nil || again != end {
				t.Errorf("deleted again: version %d after %d, %v", again, end, err)
			}
		}
	})
}

func TestATokenOfAnEndOrANewBeginningWorksWithoutAnyNews(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "old")
		n.expect(1, "a", "old")
		n.cut.Store(true)
		end, _, err := n.all[0].Delete(t.Context(), "a", Condition{})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[1].Get(t.Context(), "a", ReadOptions{After: end}); !errors.Is(err, ErrNotFound) {
			t.Errorf("after the end: %v", err)
		}
		made := n.put(0, "a", "new")
		if got, err := n.all[1].Get(t.Context(), "a", ReadOptions{After: made.Version}); err != nil || string(got.Body) != "new" {
			t.Errorf("after the new beginning: %+v, %v", got, err)
		}
	})
}

// A node that has missed news may have an old copy of a document. This copy must not decide whether a delete or a condition
// succeeds.
func TestAnOldCopyDecidesNothing(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "a", "x")
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
			t.Fatal(err)
		}
		n.cut.Store(true)
		made := n.put(0, "a", "y")
		if _, _, err := n.all[1].Put(t.Context(), "a", Draft{Body: []byte("z")}, Condition{Version: made.Version}); err != nil {
			t.Errorf("a met condition was refused: %v", err)
		}
		n.put(2, "a", "w")
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[0].Get(t.Context(), "a", ReadOptions{Level: record.Latest}); !errors.Is(err, ErrNotFound) {
			t.Errorf("the delete was not carried out: %v", err)
		}
	})
}

func TestConditions(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for round, name := range []string{"never there", "deleted"} {
			for _, c := range []Condition{{Exists: true}, {Version: 7}, {Version: 7, Exists: true}} {
				var conflict *ConflictError
				if _, _, err := n.all[1].Put(t.Context(), "a", Draft{}, c); !errors.As(err, &conflict) || conflict.Current != 0 {
					t.Errorf("%s, %+v: %v", name, c, err)
				}
				if _, _, err := n.all[1].Delete(t.Context(), "a", c); !errors.Is(err, ErrConflict) {
					t.Errorf("%s, %+v: %v", name, c, err)
				}
			}
			made, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{Absent: true})
			if err != nil || !created {
				t.Fatalf("%s: created %t, %v", name, created, err)
			}
			for _, c := range []Condition{{Absent: true}, {Version: made.Version - 1}, {Version: made.Version + 1}} {
				var conflict *ConflictError
				if _, _, err := n.all[1].Put(t.Context(), "a", Draft{}, c); !errors.As(err, &conflict) || conflict.Current != made.Version {
					t.Errorf("there at %d, %+v: %v", made.Version, c, err)
				}
			}
			n.expect(2, "a", "x")
			if _, _, err := n.all[round].Delete(t.Context(), "a", Condition{Version: made.Version, Exists: true}); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestOfManyWhoWriteAtOnceUnderOneConditionOneWins(t *testing.T) {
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
						t.Errorf("round %d: a second request has succeeded", round)
					case err != nil && !errors.Is(err, ErrConflict):
						t.Error(err)
					}
				})
			}
			writers.Wait()
			if won.Load() == nil {
				t.Fatalf("round %d: no request has succeeded", round)
			}
			for i := range n.all {
				n.expect(i, "a", string(won.Load().Body))
			}
			condition = Condition{Version: won.Load().Version}
		}
	})
}

// Each increment by compare-and-swap counts exactly once, even if requests and answers are lost.
func TestLostAnswersLoseAndRepeatNothing(t *testing.T) {
	for _, lost := range []string{"answers", "requests"} {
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
						return fmt.Errorf("%w: the answer was lost", store.ErrAmbiguous)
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
							_, _, err = m.Put(t.Context(), "n", Draft{Body: []byte(strconv.Itoa(count + 1))}, Condition{Version: got.Version})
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
				if count, _ := strconv.ParseInt(string(got.Body), 10, 64); count < acknowledged.Load() || count > acknowledged.Load()+unknown.Load() {
					t.Errorf("the counter is %d after %d acknowledged and %d unknown increments", count, acknowledged.Load(), unknown.Load())
				}
			})
		})
	}
}

func TestACreateAndADeleteWhoseAnswersAreLostAreFollowedToTheirEnd(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var calls atomic.Int64
		n.store.Inject(writes, func(op *fake.Op) error {
			if calls.Add(1)%2 == 0 {
				return op.Apply()
			}
			_ = op.Apply()
			return store.ErrAmbiguous
		})
		if _, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{Absent: true}); err != nil || !created {
			t.Errorf("created %t, %v", created, err)
		}
		n.expect(1, "a", "x")
		calls.Store(0)
		if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{Exists: true}); err != nil {
			t.Error(err)
		}
		n.expectNone("a")
	})
}

// The request to create a document is lost. Then another client creates the document. The first create must fail.
func TestACreateThatWasLostAndOvertakenIsRefused(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var first atomic.Bool
		n.store.Inject(writes, func(op *fake.Op) error {
			if !first.CompareAndSwap(false, true) {
				return op.Apply()
			}
			n.put(1, "a", "other")
			return store.ErrAmbiguous
		})
		if _, _, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("mine")}, Condition{Absent: true}); !errors.Is(err, ErrConflict) {
			t.Errorf("error %v, want ErrConflict", err)
		}
		n.expect(0, "a", "other")
	})
}

func TestTheTimeToLiveIsExact(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, ttl := range []time.Duration{time.Second, 31 * 24 * time.Hour, 400 * 24 * time.Hour} {
			written, created, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x"), TTL: ttl}, Condition{})
			if err != nil || !created {
				t.Fatalf("%s: created %t, %v", ttl, created, err)
			}
			time.Sleep(ttl - time.Millisecond)
			for i := range n.all {
				n.expect(i, "a", "x")
			}
			time.Sleep(time.Millisecond)
			if end := n.expectNone("a"); end <= written.Version {
				t.Errorf("%s: the document ended at version %d, but was written at %d", ttl, end, written.Version)
			}
		}
	})
}

func TestAWriteWithoutATimeToLiveTakesTheDeadlineAway(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		if _, _, err := n.all[0].Put(t.Context(), "a", Draft{TTL: time.Second}, Condition{}); err != nil {
			t.Fatal(err)
		}
		n.put(1, "a", "x")
		time.Sleep(1000 * time.Hour)
		n.expect(2, "a", "x")
	})
}

func TestEventsTellEachChangeOnceAndChainTheVersions(t *testing.T) {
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
				t.Errorf("%s: version %d after %d, the last was %d", e.Cause, e.Version, e.Previous, last)
			}
			last = e.Version
		}
		if want := []string{"created", "changed", "destroyed", "created", "expired", "created"}; !slices.Equal(causes, want) {
			t.Errorf("events %v, want %v", causes, want)
		}
	})
}

func TestADocumentThatNobodyReadsExpiresInTime(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		var deadline time.Time
		for node, ttl := range []time.Duration{time.Hour, time.Minute, time.Second} { // each write has an earlier deadline
			deadline = time.Now().Add(ttl)
			if _, _, err := n.all[node%2].Put(t.Context(), "a", Draft{TTL: ttl}, Condition{}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Until(deadline) - time.Millisecond)
		synctest.Wait()
		if last := n.last(); last.Cause != proto.Changed {
			t.Errorf("%s before its deadline", last.Cause)
		}
		time.Sleep(time.Millisecond)
		synctest.Wait()
		if last := n.last(); last.Cause != proto.Expired {
			t.Errorf("%s at its deadline", last.Cause)
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if len(n.events) != 4 {
			t.Errorf("events %+v", n.events)
		}
	})
}

func TestWhatNoDocumentCanBeIsRefusedAndChangesNothing(t *testing.T) {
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
			"lives too short":       {"a", Draft{TTL: time.Millisecond}, ErrInvalid},
			"lives too long":        {"a", Draft{TTL: 1 << 62}, ErrInvalid},
			"lives backwards":       {"a", Draft{TTL: -time.Hour}, ErrInvalid},
		} {
			if _, _, err := n.all[1].Put(t.Context(), c.id, c.draft, Condition{}); !errors.Is(err, c.want) {
				t.Errorf("%s: %v, want %v", name, err, c.want)
			}
		}
		if n.store.Calls(writes) != puts {
			t.Error("something was written")
		}
		n.expect(2, "a", "x")
	})
}

func TestADamagedRecordIsReportedAndCanBeWrittenOver(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		n.put(0, "sound", "x")
		for _, id := range []string{"a", "b"} {
			if _, err := n.store.Store.Put(t.Context(), n.all[0].key(id), []byte("not a record"), store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
			if _, err := n.all[1].Get(t.Context(), id, ReadOptions{}); !errors.Is(err, ErrCorrupt) {
				t.Errorf("reading: %v", err)
			}
			if _, _, err := n.all[1].Put(t.Context(), id, Draft{}, Condition{Version: 7}); !errors.Is(err, ErrCorrupt) {
				t.Errorf("writing under a condition: %v", err)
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

// Because of a wrong clock, a document has a version from the future. Later versions must still be higher, even if the store has
// deleted the record.
func TestVersionsGrowAlsoPastOneFromTheFuture(t *testing.T) {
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
				t.Fatalf("version %d after %d", made, end)
			}
			if end, _, err = n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestALateFirstWriteCreatesNoDocument(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for _, state := range []string{"never existed", "deleted before"} {
			var late func() error
			n.store.Inject(writes, func(op *fake.Op) error {
				late = op.Apply
				return store.ErrAmbiguous
			})
			if _, _, err := n.all[0].Put(t.Context(), "a", Draft{Body: []byte("x")}, Condition{}); !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("%s: %v", state, err)
			}
			n.store.Inject(writes, nil)
			if _, _, err := n.all[1].Delete(t.Context(), "a", Condition{}); err != nil {
				t.Error(err)
			}
			if err := late(); !errors.Is(err, store.ErrConflict) {
				t.Errorf("%s: the late write: %v", state, err)
			}
			n.expectNone("a")
		}
	})
}
