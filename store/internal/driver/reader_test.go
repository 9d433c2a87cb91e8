package driver

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
)

func key(n int) proto.Key { return proto.NewKey("t", proto.KindSession, fmt.Sprint(n)) }

// startReader returns a reader that runs until the end of a synctest bubble.
func startReader(t *testing.T, fetch Fetch) *Reader {
	r := NewReader(t.Context(), fetch)
	go r.Run()
	return r
}

// TestReaderSeesEarlierWrites generates interleavings of writes, reads and cancellations. The responses of the
// database overtake each other, and are outdated when they arrive. Its revision is the CAS of every record.
func TestReaderSeesEarlierWrites(t *testing.T) {
	for seed := range uint64(100) {
		synctest.Test(t, func(t *testing.T) {
			var revision, batches, served atomic.Uint64
			r := startReader(t, func(ctx context.Context, keys []proto.Key) (results []Result, _ error) {
				cas := store.CAS(revision.Load())
				for _, key := range keys {
					results = append(results, Result{Record: store.Record{Value: []byte(key.ID), CAS: cas}})
				}
				random := rand.New(rand.NewPCG(seed, batches.Add(1)))
				return results, clock.Sleep(ctx, time.Duration(random.IntN(10))*time.Millisecond)
			})
			random := rand.New(rand.NewPCG(seed, 0))
			var clients sync.WaitGroup
			for range 100 {
				time.Sleep(time.Duration(random.IntN(3)) * time.Millisecond / 2)
				timeout := time.Duration(random.IntN(40)) * time.Millisecond
				var keys []proto.Key
				for _, n := range random.Perm([]int{1, 1, 1, 2, 2, 3, 70, 130}[random.IntN(8)]) {
					keys = append(keys, key(n))
				}
				clients.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					written := store.CAS(revision.Add(1))
					records, err := r.GetMany(ctx, keys)
					if err == nil {
						served.Add(1)
					} else if ctx.Err() == nil || !errors.Is(err, store.ErrUnavailable) {
						t.Errorf("seed %d: GetMany = %v, want only its own timeout", seed, err)
					}
					for i, got := range records {
						if got.CAS < written || got.CAS != records[0].CAS || string(got.Value) != keys[i].ID {
							t.Errorf("seed %d: got %s at revision %d, want %s from one snapshot at %d or later",
								seed, got.Value, got.CAS, keys[i].ID, written)
						}
					}
				})
			}
			clients.Wait()
			if batches.Load() >= served.Load() {
				t.Errorf("seed %d: %d batches for %d reads, want fewer", seed, batches.Load(), served.Load())
			}
		})
	}
}

func TestReaderKeepsTwoBatchesInFlight(t *testing.T) {
	for _, roundTrip := range []time.Duration{5 * time.Millisecond, 20 * time.Millisecond, 80 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			var batches atomic.Int64
			r := startReader(t, func(ctx context.Context, keys []proto.Key) ([]Result, error) {
				batches.Add(1)
				return make([]Result, len(keys)), clock.Sleep(ctx, roundTrip)
			})
			get := func() {
				began := time.Now()
				if _, err := r.Get(t.Context(), key(1)); err != nil || time.Since(began) > roundTrip*3/2 {
					t.Errorf("Get = %v after %s, want a record within 1.5 times %s", err, time.Since(began), roundTrip)
				}
			}
			get()
			var clients sync.WaitGroup
			for range 1000 {
				clients.Go(get)
				time.Sleep(roundTrip / 100)
			}
			clients.Wait()
			if got := batches.Load(); got > 22 {
				t.Errorf("%d batches in 11 round trips, want at most 22", got)
			}
		})
	}
}

func TestReaderOvertakesAHungBatchAndNamesItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startReader(t, func(ctx context.Context, keys []proto.Key) ([]Result, error) {
			if keys[0] == key(0) {
				_ = clock.Sleep(ctx, time.Minute)
				return nil, errors.New("locked")
			}
			return make([]Result, len(keys)), nil
		})
		get := func(n int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := r.Get(ctx, key(n))
			return err
		}
		if hung, next := get(0), get(1); hung == nil || next != nil {
			t.Errorf("Get = %v and %v, want only the first to fail", hung, next)
		}
		time.Sleep(time.Minute)
		if err := get(0); !strings.Contains(fmt.Sprint(err), "locked") {
			t.Errorf("Get = %v, want the cause of the last failure", err)
		}
	})
}
