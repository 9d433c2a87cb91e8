package budget

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// fill takes reservations of size bytes until one is refused.
func fill(b *Budget, account string, size int) (all []*Reservation) {
	for {
		r := &Reservation{Budget: b, Account: account}
		if !r.Grow(size) {
			return all
		}
		all = append(all, r)
	}
}

func TestBudgetRefusesLargeRequestsAndHeavyAccountsFirst(t *testing.T) {
	b := New(61 * mib)
	if got := len(fill(b, "heavy", mib)); got != 40 {
		t.Errorf("one account got %d MiB of 61, want 40", got)
	}
	for _, c := range []struct {
		account string
		size    int
		want    bool
	}{{"heavy", mib, false}, {"heavy", mib / 4, true}, {"light", 8 * mib, true}, {"light", 16 * mib, false}} {
		r := Reservation{Budget: b, Account: c.account}
		if got := r.Grow(c.size); got != c.want {
			t.Errorf("Grow(%d) for the %s account = %t, want %t", c.size, c.account, got, c.want)
		}
		r.Release()
	}
}

func TestLoneReservationCanTakeTwoThirds(t *testing.T) {
	for size, want := range map[int]bool{20 * mib: true, 20*mib + 2: false} {
		if r := (Reservation{Budget: New(30 * mib)}); r.Grow(size) != want {
			t.Errorf("Grow(%d) of 30 MiB = %t, want %t", size, !want, want)
		}
	}
}

func TestSmallReservationsTakeNoLock(t *testing.T) {
	b := New(0)
	b.mu.Lock()
	r := Reservation{Budget: b}
	if err := r.Await(t.Context(), Small); err != nil || !r.Grow(Small) {
		t.Errorf("Await(Small) = %v, or Grow failed; want both to succeed", err)
	}
	r.Release()
}

func TestAwaitEndsOnReleaseOrTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(8 * mib)
		held := fill(b, "", mib)
		time.AfterFunc(MaxWait/2, held[0].Release)
		for _, c := range []struct {
			size int
			want error
			wait time.Duration
		}{{mib, nil, MaxWait / 2}, {mib, ErrExhausted, MaxWait}, {6 * mib, ErrExhausted, 0}} {
			r, began := Reservation{Budget: b}, time.Now()
			if err := r.Await(t.Context(), c.size); !errors.Is(err, c.want) || time.Since(began) != c.wait {
				t.Errorf("Await(%d) = %v after %s, want %v after %s", c.size, err, time.Since(began), c.want, c.wait)
			}
		}
	})
}

// Clients that hold bytes while they wait for more must neither deadlock, nor exceed the limit, nor leak.
func TestBudgetUnderRandomLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 16 * mib
		b := New(limit)
		var clients sync.WaitGroup
		for client := range uint64(50) {
			clients.Go(func() {
				random, r := rand.New(rand.NewPCG(client, 0)), Reservation{Budget: b}
				defer r.Release()
				for range 100 {
					r.Account = fmt.Sprint(random.IntN(4))
					if r.Await(t.Context(), random.IntN(4*mib)) != nil || random.IntN(3) == 0 {
						r.Release()
					}
					if used, _ := b.Stats(); used > limit {
						t.Errorf("%d bytes are in use, want at most %d", used, limit)
					}
					time.Sleep(time.Duration(random.IntN(4)) * MaxWait / 4)
				}
			})
		}
		clients.Wait()
		if b.used != 0 || len(b.held) != 0 || len(b.waiters) != 0 {
			t.Errorf("%d bytes, accounts %v and %d waiters are left, want none", b.used, b.held, len(b.waiters))
		}
	})
}
