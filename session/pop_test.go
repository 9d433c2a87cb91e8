package session

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

func popString(t *testing.T, s *Current, name string) string {
	t.Helper()
	text, err := Pop[string](s, name)
	if err != nil {
		t.Errorf("Pop(%q) = %v, want nil", name, err)
	}
	return text
}

// flashed returns the cookie of a session with a flash message.
func (n *nodes) flashed() string {
	return n.request(0, "", func(s *Current) error { return errors.Join(s.Set("flash", "saved"), s.Set("x", 0)) })
}

func TestPopReturnsValueToOneRequest(t *testing.T) {
	type note struct{ Text string }
	inEveryMode(t, func(t *testing.T, n *nodes) {
		cookie := n.request(0, "", func(s *Current) error { return s.Set("flash", note{"saved"}) })
		var got atomic.Int64
		var running sync.WaitGroup
		for i := range 10 {
			running.Go(func() {
				n.request(i%3, cookie, func(s *Current) error {
					s.Has("flash")
					time.Sleep(time.Millisecond)
					flash, err := Pop[note](s, "flash")
					if flash.Text == "saved" {
						got.Add(1)
					}
					if s.Has("flash") {
						t.Error("Has() after Pop() = true, want false")
					}
					return err
				})
			})
		}
		if running.Wait(); got.Load() != 1 {
			t.Errorf("%d requests got the value, want 1", got.Load())
		}
	})
}

// Every request appends an item, and some also pop the list. The store loses the reply to every third write.
func TestPopDeliversEachAppendedItemOnce(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		var writes atomic.Int64
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if writes.Add(1)%3 == 0 {
				return fake.FailAfter(store.ErrAmbiguous)(op)
			}
			return fake.Delay(time.Millisecond)(op)
		})
		var mu sync.Mutex
		var got, want []int
		pop := func(s *Current) error {
			items, err := Pop[[]int](s, "list")
			mu.Lock()
			defer mu.Unlock()
			got = append(got, items...)
			return err
		}
		var running sync.WaitGroup
		for i := range 12 {
			want = append(want, i)
			running.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				n.request(i%3, cookie, func(s *Current) error {
					if err := s.Append("list", i); err != nil || i%4 != 3 {
						return err
					}
					return pop(s)
				})
			})
		}
		running.Wait()
		time.Sleep(time.Second)
		n.request(0, cookie, pop)
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("popped %v, want %v", got, want)
		}
	})
}

func TestPopWithoutWrite(t *testing.T) {
	for name, test := range map[string]struct {
		pop  func(http.ResponseWriter, *Current) (any, error)
		want error
	}{
		"absent": {func(_ http.ResponseWriter, s *Current) (any, error) { return Pop[any](s, "other") }, nil},
		"wrong type": {func(_ http.ResponseWriter, s *Current) (any, error) {
			_, err := Pop[[]int](s, "flash")
			return nil, err
		}, ErrInvalid},
		"read-only": {func(_ http.ResponseWriter, s *Current) (any, error) {
			stateOf(s).readOnly = true
			return Pop[any](s, "flash")
		}, ErrReadOnly},
		"late": {func(w http.ResponseWriter, s *Current) (any, error) {
			w.WriteHeader(http.StatusOK)
			return Pop[any](s, "flash")
		}, ErrLate},
	} {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			s := n.create(0, map[string]string{"flash": `"saved"`})
			writes := n.store.Calls(fake.Put)
			visit(n.all[1], s.Token().Cookie(), func(w http.ResponseWriter, r *http.Request) {
				if got, err := test.pop(w, From(r)); got != nil || !errors.Is(err, test.want) {
					t.Errorf("%s: Pop() = %v, %v, want nil, %v", name, got, err, test.want)
				}
			})
			if writes = n.store.Calls(fake.Put) - writes; writes != 0 {
				t.Errorf("%s: got %d writes, want 0", name, writes)
			}
		})
	}
}

func TestPopReturnsValueOfSameRequest(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		for _, cookie := range []string{"", n.flashed()} {
			cookie = n.request(1, cookie, func(s *Current) error {
				err := errors.Join(s.Set("flash", "new"), s.Set("x", 1))
				if got := popString(t, s, "flash") + "," + popString(t, s, "flash"); got != "new," {
					t.Errorf("two calls of Pop() returned %q, want new and nothing", got)
				}
				return err
			})
			time.Sleep(time.Second)
			n.expectContent(n.load(2, idOf(cookie)), map[string]string{"x": "1"})
		}
	})
}

func TestPopSavesNoOtherChange(t *testing.T) {
	inEveryMode(t, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		func() {
			defer func() { _ = recover() }()
			n.request(1, cookie, func(s *Current) error {
				_ = s.Set("x", 1)
				popString(t, s, "flash")
				panic(http.ErrAbortHandler)
			})
		}()
		time.Sleep(time.Second)
		n.expectContent(n.load(2, idOf(cookie)), map[string]string{"x": "0"})
	})
}

func TestPopAdvancesCookie(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		n.load(2, idOf(cookie))
		synctest.Wait()
		n.cut.Store(true)
		cookie = n.request(1, cookie, func(s *Current) error { popString(t, s, "flash"); return nil })
		n.request(2, cookie, func(s *Current) error {
			if s.Has("flash") {
				t.Error("a node that missed the invalidation still shows the value")
			}
			return nil
		})
	})
}

func TestPopKeepsStrictConflicts(t *testing.T) {
	onVirtualTime(t, func(o *sessiondb.Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		n.request(1, cookie, func(s *Current) error {
			x := s.Int("x")
			n.request(2, cookie, func(s *Current) error { return s.Set("x", 5) })
			popString(t, s, "flash")
			if err := errors.Join(s.Set("x", x+1), s.Save(t.Context())); !errors.Is(err, ErrConflict) {
				t.Errorf("Save() = %v, want ErrConflict", err)
			}
			return nil
		})
	})
}

func TestPopDoesNotFollowRotation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		n.request(1, cookie, func(s *Current) error {
			s.Has("flash")
			cookie = n.request(2, cookie, func(s *Current) error {
				return errors.Join(s.Set("flash", "private"), s.Login(t.Context(), "ann"))
			})
			if got := popString(t, s, "flash"); got != "" {
				t.Errorf("Pop() with the pre-login cookie = %q, want nothing", got)
			}
			return nil
		})
		n.expectContent(n.load(0, idOf(cookie)), map[string]string{"flash": `"private"`, "x": "0"})
	})
}

func TestPopKeepsValueIfStoreFails(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.flashed()
		n.store.Inject(fake.Put, fake.Fail(store.ErrUnavailable))
		n.request(1, cookie, func(s *Current) error {
			if got, err := Pop[string](s, "flash"); got != "" || !errors.Is(err, store.ErrUnavailable) {
				return fmt.Errorf("got Pop() = %q, %w, want only ErrUnavailable", got, err)
			}
			return nil
		})
		n.store.Inject(fake.Put, nil)
		n.expectContent(n.load(0, idOf(cookie)), map[string]string{"flash": `"saved"`, "x": "0"})
	})
}

func TestClearKeepsUserAndDeletesConcurrentKeys(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		cookie := n.admin()
		n.request(1, cookie, func(s *Current) error {
			_ = s.Set("before", 1) // loads the session
			n.request(2, cookie, func(s *Current) error { return s.Set("concurrent", 1) })
			s.Clear()
			return s.Set("after", 1)
		})
		got := n.load(0, idOf(cookie))
		n.expectContent(got, map[string]string{"after": "1"})
		if got.User() != "ann" || got.Idle() != month {
			t.Errorf("got user %q and idle timeout %s, want ann and %s", got.User(), got.Idle(), month)
		}
	})
}
