package batch

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
)

type write struct{ Request }

var (
	errNotApplied = errors.New("not applied")
	errAmbiguous  = errors.New("ambiguous")
)

func newQueue(capacity int) *Queue[*write] {
	return New[*write](Options{Capacity: capacity, NotApplied: errNotApplied, Ambiguous: errAmbiguous})
}

func all(*write) bool { return true }

// submit calls Submit in a goroutine, and returns once that has blocked or finished.
func submit(ctx context.Context, q *Queue[*write]) <-chan error {
	result := make(chan error, 1)
	go func() { result <- q.Submit(ctx, &write{}) }()
	synctest.Wait()
	return result
}

func wantResult(t *testing.T, name string, result <-chan error, want error) {
	t.Helper()
	if err := <-result; !errors.Is(err, want) {
		t.Errorf("Submit of the %s request = %v, want %v", name, err, want)
	}
}

func TestSubmitDistinguishesWithdrawnFromInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(1)
		ctx, cancel := context.WithCancel(t.Context())
		inFlight := submit(ctx, q)
		taken := q.Take(nil, all)
		waiting, blocked := submit(ctx, q), submit(ctx, q)
		cancel()
		wantResult(t, "claimed", inFlight, errAmbiguous)
		wantResult(t, "queued", waiting, errNotApplied)
		wantResult(t, "blocked", blocked, errNotApplied)
		if taken[0].Unclaim() {
			t.Error("Unclaim after the caller gave up = true, want false")
		}
		if got := len(q.Take(nil, all)); got != 0 || q.Len() != 0 {
			t.Errorf("Take returned %d withdrawn requests and left %d, want 0 and 0", got, q.Len())
		}
	})
}

func TestTakeLeavesWhatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, failure := newQueue(2), errors.New("failure")
		first, second := submit(t.Context(), q), submit(t.Context(), q)
		for _, result := range []error{nil, failure} {
			<-q.Ready()
			n := 0
			Finish(q.Take(nil, func(*write) bool { n++; return n == 1 }), result)
		}
		wantResult(t, "first", first, nil)
		wantResult(t, "second", second, failure)
		if len(q.Ready()) != 0 {
			t.Error("an empty queue is ready")
		}
	})
}

func TestAddReportsIdleAndFull(t *testing.T) {
	q := newQueue(1)
	add := func(wantIdle bool, wantErr error) {
		t.Helper()
		if idle, err := q.Add(&write{}); idle != wantIdle || err != wantErr {
			t.Errorf("Add = %t, %v, want %t, %v", idle, err, wantIdle, wantErr)
		}
	}
	add(true, nil)
	add(false, ErrFull)
	q.Take(nil, all)
	add(false, nil) // the worker is still busy with the first batch
	q.Take(nil, all)
	q.Take(nil, all)
	add(true, nil)
}

func TestCloseFailsWaitingRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, closed := newQueue(1), errors.New("closed")
		waiting, blocked := submit(t.Context(), q), submit(t.Context(), q)
		q.Close(closed)
		wantResult(t, "queued", waiting, closed)
		wantResult(t, "blocked", blocked, closed)
		wantResult(t, "late", submit(t.Context(), q), closed)
	})
}
