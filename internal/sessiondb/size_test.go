package sessiondb

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"klatch/internal/budget"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
	"klatch/internal/testkit/payload"
	"klatch/proto"
)

const (
	smallLimit    = 16 << 10
	smallHeadroom = 2 << 10 // by how much a login may exceed it
)

func limitSize(o *Options) { o.MaxBytes = smallLimit }

// digits returns a JSON number that compresses to almost nothing.
func digits(size int) Value { return JSON(bytes.Repeat([]byte("7"), size)) }

// trySet saves one attribute in a request of its own.
func (n *nodes) trySet(node int, id, name string, v Value) error {
	s := n.load(node, id)
	s.Set(name, v)
	return n.all[node].Commit(n.t.Context(), s, Request{})
}

// createWith returns the ID of a new session whose attribute "view" is v.
func (n *nodes) createWith(v Value) string {
	n.t.Helper()
	s, err := n.all[0].Create(n.t.Context(), Draft{Attributes: map[string]Value{"view": v}})
	n.succeed(s, err)
	return s.ID()
}

// fill adds to a session until not one more byte fits.
func (n *nodes) fill(id string) {
	n.t.Helper()
	size := 0
	for step := smallLimit; step > 0; step /= 2 {
		if err := n.trySet(0, id, "filler", Bytes(make([]byte, size+step))); err == nil {
			size += step
		} else if !errors.Is(err, rules.ErrTooLarge) {
			n.t.Fatal(err)
		}
	}
}

func TestTooLargeMasksNames(t *testing.T) {
	onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
		err := n.trySet(0, n.createWith(digits(1)), "state_4f9c2e71b8", Bytes(make([]byte, smallLimit)))
		if want := `largest attributes: "state_*"`; !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want an error with %s", err, want)
		}
	})
}

func TestFullSessionCanLogInShrinkAndLogOut(t *testing.T) {
	for name, view := range map[string]Value{
		"opaque":    Bytes(make([]byte, 10_000)),
		"random":    JSON(payload.Random(1, 10_000)),
		"realistic": JSON(payload.Realistic(1, 50_000)),
		"digits":    digits(60_000),
	} {
		for _, limit := range []int{smallLimit, smallLimit / 8} {
			t.Run(fmt.Sprint(name, "/", limit), func(t *testing.T) {
				onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
					id := n.createWith(view)
					n.fill(id)
					m := n.all[1]
					m.Settings.MaxBytes = limit
					err := n.trySet(1, id, "n", digits(1))
					want := fmt.Sprintf(`"view" (%d bytes), "filler" (`, len(view.Data))
					if !errors.Is(err, rules.ErrTooLarge) || !strings.Contains(err.Error(), want) ||
						strings.Contains(err.Error(), string(view.Data[:8])) {
						t.Fatalf("growing: %v, want ErrTooLarge with %s and without values", err, want)
					}

					s := n.load(1, id)
					s.Set("user", digits(300))
					n.succeed(m.Rotate(t.Context(), s, Login{User: "ann"}))
					s.Set("roles", digits(300))
					n.succeed(nil, m.Commit(t.Context(), s, Request{}))
					for cut := range 20 {
						n.succeed(nil, n.trySet(1, s.ID(), "view", Value{Kind: view.Kind, Data: view.Data[cut:]}))
					}
					s = n.load(1, s.ID())
					s.Set("goodbye", digits(300))
					n.succeed(m.SetUser(t.Context(), s, Login{Unbind: true}))
					n.succeed(m.Delete(t.Context(), s.ID()))
				})
			})
		}
	}
}

func TestShrinkingMayCompressWorseOnlyWithinHeadroom(t *testing.T) {
	onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
		id := n.createWith(digits(20_000))
		n.fill(id)
		if err := n.trySet(0, id, "view", JSON(payload.Random(1, 19_000))); !errors.Is(err, rules.ErrTooLarge) {
			t.Errorf("doubling the stored size: %v, want ErrTooLarge", err)
		}
		n.succeed(nil, n.trySet(0, id, "view", JSON(payload.Random(1, 1000))))
	})
}

func TestRepeatedLoginsStayWithinHeadroom(t *testing.T) {
	onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
		id := n.createWith(digits(1))
		n.fill(id)
		s := n.load(0, id)
		var err error
		for i := 0; i <= smallHeadroom/300 && err == nil; i++ {
			s.Set(fmt.Sprint(i), digits(300))
			_, err = n.all[0].Rotate(t.Context(), s, Login{User: "ann"})
		}
		if !errors.Is(err, rules.ErrTooLarge) {
			t.Errorf("the last login: %v, want ErrTooLarge", err)
		}
	})
}

func TestLogoutIsNeverTooLarge(t *testing.T) {
	for name, add := range map[string]func(*Session){
		"stored":   func(s *Session) { s.Set("message", Bytes(make([]byte, 2*smallLimit))) },
		"expanded": func(s *Session) { s.Set("message", digits(10*smallLimit)) },
		"count": func(s *Session) {
			for i := range maxAttributes {
				s.Set(fmt.Sprint(i), digits(1))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
				s := n.load(0, n.createWith(digits(20_000)))
				s.Set("admin", JSON([]byte("true")))
				s.Set("token", digits(1))
				n.succeed(n.all[0].Rotate(t.Context(), s, Login{User: "ann"}))
				s.Set("view", digits(20_000))
				s.Set("admin", JSON([]byte("false")))
				s.Delete("token")
				add(s)
				n.succeed(n.all[0].SetUser(t.Context(), s, Login{Unbind: true}))
				if got := n.load(1, s.ID()); got.User() != "" || fmt.Sprint(got.Keys()) != "[view]" {
					t.Errorf("got user %q with %v, want none with [view]", got.User(), got.Keys())
				}
			})
		})
	}
}

func TestBarelyCompressibleValueIsCachedOnce(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		if got := n.load(1, n.createWith(JSON(payload.Random(1, 100_000)))).view.Base.Value.Size(); got > 120_000 {
			t.Errorf("100,000 bytes take %d in the cache, want at most 120,000", got)
		}
	})
}

func TestSlightGainCountsAtTheLimit(t *testing.T) {
	onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
		id := n.createWith(JSON(fmt.Appendf(nil, "[%s,%s]", payload.Random(1, 14_000), digits(2000).Data)))
		n.succeed(nil, n.trySet(0, id, "more", Bytes(make([]byte, 1000))))
	})
}

func TestUpdateLeavesNothingExpanded(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const size = 1 << 20
		id := n.createWith(digits(size))
		_, _, err := n.all[0].AcquireForClient(t.Context(), id, locks.Options{TTL: 2 * time.Second})
		n.succeed(nil, err)
		n.succeed(n.all[1].Update(t.Context(), id, LoadOptions{}, Request{}, func(s *Session) error {
			view, _ := s.Peek("view")
			if got := s.Attributes().Unexpanded(); got != size || len(view.Data) != size {
				t.Errorf("read %d bytes and left %d unexpanded, want %d each", len(view.Data), got, size)
			}
			s.Add("n", 1)
			return nil
		}))
	})
}

func TestSaveCompressesOnlyLargeSessions(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.createWith(digits(1))
		for _, size := range []int{50_000, 1, 2 << 20} {
			n.succeed(nil, n.trySet(0, id, "view", digits(size)))
			if got, want := n.load(1, id).Attributes().Compressed(), size > 1; got != want {
				t.Errorf("%d bytes: compressed = %t, want %t", size, got, want)
			}
		}
	})
}

func TestQuotaCountsStoredBytesAndCacheExpandedOnes(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		r := n.load(1, n.createWith(digits(2<<20))).view.Base.Value
		if r.Weight() > 4<<10 || r.Size() < 2<<20 {
			t.Errorf("%d bytes of quota and %d of memory, want under 4 KiB and over 2 MiB", r.Weight(), r.Size())
		}
		records := n.all[2].Records
		n.succeed(nil, records.Prefetch(t.Context(), []proto.Key{r.Key}))
		if _, cached := records.Served(r.Key); cached {
			t.Error("the session was prefetched, want it to count as oversized")
		}
	})
}

func TestExpansionNeedsMemoryExceptForLogout(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.createWith(digits(3 << 20))
		m := n.all[1]
		for m.Records.ReserveBytes(t.Context(), &budget.Reservation{Account: m.Tenant}, 1<<20) == nil {
			continue
		}
		if _, err := m.Load(t.Context(), id, LoadOptions{}); !errors.Is(err, budget.ErrExhausted) {
			t.Errorf("Load() = %v, want ErrExhausted", err)
		}
		_, _, err := m.AcquireForClient(t.Context(), id, locks.Options{})
		if !errors.Is(err, budget.ErrExhausted) {
			t.Errorf("AcquireForClient() = %v, want ErrExhausted", err)
		}
		n.succeed(m.Load(monitor.ForLogout(t.Context()), id, LoadOptions{}))
		n.succeed(m.Delete(t.Context(), id))
	})
}

func TestListenerReceivesCompressedSession(t *testing.T) {
	onVirtualTime(t, limitSize, func(t *testing.T, n *nodes) {
		want := payload.Realistic(1, 50_000)
		id := n.createListened(Draft{Attributes: map[string]Value{"view": JSON(want)}}).ID()
		n.succeed(n.all[1].Delete(t.Context(), id))
		time.Sleep(time.Minute)
		claims := n.claim(2)
		if len(claims) != 1 {
			t.Fatalf("got %d claims, want 1", len(claims))
		}
		if got, _ := View(claims[0].Last).Peek("view"); !bytes.Equal(got.Data, want) {
			t.Errorf("the claim has %.40q, want %.40q", got.Data, want)
		}
	})
}
