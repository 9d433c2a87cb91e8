package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

// saturable is a store with one FIFO queue. Like a remote server, it also works on operations that were abandoned.
type saturable struct {
	perUnit time.Duration // the service time for each unit of cost
	grouped bool          // operations that arrive during one commit complete together with the next

	mu    sync.Mutex // guards the fields below
	idle  time.Time  // when the queue will be empty
	group *group     // the last one
}

// group is the operations that complete together.
type group struct{ start, end time.Time }

// occupy appends work to the queue, and returns a function that gives the time until it is done.
func (s *saturable) occupy(work time.Duration) (remaining func() time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	start := time.Now().Add(max(time.Until(s.idle), 0))
	if !s.grouped || s.group == nil || s.group.start.Before(time.Now()) {
		s.group = &group{start: start}
	}
	s.idle = start.Add(work)
	own := s.group
	own.end = s.idle
	return func() time.Duration {
		s.mu.Lock()
		defer s.mu.Unlock()
		return time.Until(own.end)
	}
}

func (s *saturable) serve(ctx context.Context, cost int) error {
	for remaining := s.occupy(time.Duration(cost) * s.perUnit); remaining() > 0; {
		if err := clock.Sleep(ctx, remaining()); err != nil {
			return fmt.Errorf("%w: %w", store.ErrAmbiguous, err)
		}
	}
	return nil
}

func (s *saturable) Get(ctx context.Context, _ proto.Key) (store.Record, error) {
	return store.Record{}, s.serve(ctx, 1)
}

func (s *saturable) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	return nil, s.serve(ctx, len(keys))
}

func (s *saturable) Put(ctx context.Context, _ proto.Key, value []byte, _ store.PutOptions) (store.CAS, error) {
	return 0, s.serve(ctx, writeCost(value))
}

func (s *saturable) Delete(ctx context.Context, _ proto.Key, _ store.CAS) error {
	return s.serve(ctx, 1)
}

func (s *saturable) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	return nil, s.serve(ctx, len(changes)*writeCost(changes[0].Value))
}

// call is one kind of store operation.
type call struct {
	name string
	cost int
	do   func(context.Context, *Store, proto.Key) error
}

func putCall(size int) call {
	value := make([]byte, size)
	do := func(ctx context.Context, s *Store, key proto.Key) error {
		_, err := s.Put(ctx, key, value, store.PutOptions{})
		return err
	}
	return call{"Put of " + strconv.Itoa(size), writeCost(value), do}
}

var calls = []call{
	putCall(100), putCall(100_000), putCall(1_000_000),
	{"Delete", 1, func(ctx context.Context, s *Store, key proto.Key) error { return s.Delete(ctx, key, 0) }},
	{"Get", 1, func(ctx context.Context, s *Store, key proto.Key) error {
		_, err := s.Get(ctx, key)
		return err
	}},
	{"GetMany", 100, func(ctx context.Context, s *Store, key proto.Key) error {
		_, err := s.GetMany(ctx, append(make([]proto.Key, 0, 100), key)[:100])
		return err
	}},
	{"Transact", 2, func(ctx context.Context, s *Store, key proto.Key) error {
		_, err := s.Transact(ctx, []store.Change{{Key: key}, {Key: key}})
		return err
	}},
}

// saturated runs a test against a store that completes capacity calls per second.
func saturated(t *testing.T, c call, capacity int, test func(t *testing.T, backing *saturable, s *Store)) {
	synctest.Test(t, func(t *testing.T) {
		backing := &saturable{perUnit: time.Second / time.Duration(capacity*c.cost)}
		s := New(Options{Store: backing, Probe: proto.NodeKey("t", "#probe"), Problems: health.New(zap.NewNop())})
		defer s.Close()
		test(t, backing, s)
	})
}

// tally counts the results of a load.
type tally struct {
	clients            sync.WaitGroup
	served, shed, lost atomic.Int64
}

// offer starts rate calls per second for the duration, whatever their results. Clients give up after timeout.
func offer(s *Store, c call, key proto.Key, rate int, duration, timeout time.Duration) *tally {
	var results tally
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Second / time.Duration(rate)) {
		results.clients.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			switch err := c.do(ctx, s, key); {
			case err == nil:
				results.served.Add(1)
			case errors.Is(err, store.ErrOverloaded) && errors.Is(err, store.ErrUnavailable):
				results.shed.Add(1)
			default:
				results.lost.Add(1)
			}
		})
	}
	return &results
}

func TestAdmissionKeepsThroughputAtTenTimesTheCapacity(t *testing.T) {
	for i, c := range slices.Concat(calls, calls) {
		grouped := i >= len(calls)
		t.Run(fmt.Sprintf("%s/grouped=%t", c.name, grouped), func(t *testing.T) {
			const seconds, timeout = 5, 2 * time.Second
			capacity := max(150/c.cost, 20)
			saturated(t, c, capacity, func(t *testing.T, backing *saturable, s *Store) {
				backing.mu.Lock()
				backing.grouped = grouped
				backing.mu.Unlock()
				flood := offer(s, c, key, 10*capacity, seconds*time.Second, timeout)
				if problems := s.opts.Problems.Now(); len(problems) > 0 {
					t.Errorf("problems = %v, want none", problems)
				}
				time.Sleep(2 * time.Second)
				// Only a read probe and a write probe may be ahead, and a group commit can double the wait.
				prompt := 2 * (2*probeWidth + 1) * time.Second / time.Duration(capacity)
				after := offer(s, c, key, capacity/2, time.Second, prompt)
				after.clients.Wait()
				served, lost := flood.served.Load(), flood.lost.Load()
				if served < int64(seconds*capacity) || lost > 0 {
					t.Errorf("%d calls were served and %d timed out, want at least %d and 0",
						served, lost, seconds*capacity)
				}
				if failed := after.shed.Load() + after.lost.Load(); failed > 0 {
					t.Errorf("%d calls failed or were slow 2 s after the flood, want 0", failed)
				}
			})
		})
	}
}

func TestAdmitWriteBoundsTheRequestsThatPrepareInVain(t *testing.T) {
	const capacity, seconds = 200, 10
	var prepared atomic.Int64
	put := calls[0]
	request := call{do: func(ctx context.Context, s *Store, key proto.Key) error {
		if err := s.AdmitWrite(key.Tenant, key.Kind); err != nil {
			return err
		}
		prepared.Add(1)
		time.Sleep(50 * time.Millisecond) // its reads
		return put.do(ctx, s, key)
	}}
	saturated(t, put, capacity, func(t *testing.T, _ *saturable, s *Store) {
		flood := offer(s, request, key, 10*capacity, seconds*time.Second, time.Minute)
		if err := s.AdmitWrite("other", key.Kind); err != nil {
			t.Errorf("AdmitWrite() of another tenant = %v, want nil", err)
		}
		flood.clients.Wait()
		if served := flood.served.Load(); served < seconds*capacity || prepared.Load() > 3*served {
			t.Errorf("%d requests were served and %d prepared, want at least %d and at most three times as many",
				served, prepared.Load(), seconds*capacity)
		}
		after := offer(s, request, key, capacity/2, 2*throttleTime, time.Minute)
		after.clients.Wait()
		if shed := after.shed.Load(); shed > 0 {
			t.Errorf("%d requests were shed after the flood, want 0", shed)
		}
	})
}

func TestAdmitWriteShedsNothingWithoutAQueue(t *testing.T) {
	const capacity = 200
	saturated(t, calls[0], capacity, func(t *testing.T, _ *saturable, s *Store) {
		offer(s, calls[0], key, 10*capacity, time.Second, time.Minute).clients.Wait()
		for i := range 10 * capacity { // requests that turn out to have nothing to write
			if err := s.AdmitWrite(key.Tenant, key.Kind); err != nil {
				t.Fatalf("AdmitWrite() number %d after a burst = %v, want nil", i, err)
			}
		}
	})
}

func TestAdmissionProtectsOtherFlows(t *testing.T) {
	others := map[string]proto.Key{
		"tenant": proto.NewKey("other", key.Kind, "a"), "kind": proto.NewKey(key.Tenant, 'k', "a"),
	}
	for _, c := range calls {
		for name, other := range others {
			t.Run(c.name+"/"+name, func(t *testing.T) {
				capacity := max(300/c.cost, 20)
				saturated(t, c, capacity, func(t *testing.T, backing *saturable, s *Store) {
					var flood sync.WaitGroup
					flood.Go(func() { offer(s, c, key, 4*capacity, 3*time.Second, time.Minute).clients.Wait() })
					backlog := targetLatency + time.Duration(minWindow+2*c.cost)*backing.perUnit
					light := offer(s, c, other, capacity/10, 3*time.Second, backlog*5/4)
					light.clients.Wait()
					flood.Wait()
					if failed := light.shed.Load() + light.lost.Load(); failed > 0 {
						t.Errorf("%d calls of the light flow failed or were slow, want 0", failed)
					}
				})
			})
		}
	}
}

func TestAdmissionProtectsOtherLanes(t *testing.T) {
	const capacity = 300
	c := calls[0]
	inLane := call{do: func(ctx context.Context, s *Store, key proto.Key) error {
		return c.do(WithLane(ctx, SessionLane), s, key)
	}}
	saturated(t, c, capacity, func(t *testing.T, _ *saturable, s *Store) {
		var flood sync.WaitGroup
		flood.Go(func() { offer(s, c, key, 4*capacity, 3*time.Second, time.Minute).clients.Wait() })
		light := offer(s, inLane, key, capacity/10, 3*time.Second, time.Minute)
		light.clients.Wait()
		flood.Wait()
		if shed := light.shed.Load(); shed > 0 {
			t.Errorf("%d calls in the other lane were shed, want 0", shed)
		}
	})
}

func TestAdmissionSharesTheStoreBetweenBusyFlows(t *testing.T) {
	const capacity, seconds = 300, 5
	c := calls[0]
	saturated(t, c, capacity, func(t *testing.T, _ *saturable, s *Store) {
		var flood sync.WaitGroup
		flood.Go(func() { offer(s, c, key, 5*capacity, (seconds+2)*time.Second, time.Minute).clients.Wait() })
		time.Sleep(time.Second)
		late := offer(s, c, proto.NewKey("late", key.Kind, "a"), capacity, seconds*time.Second, time.Minute)
		flood.Wait()
		if got, want := late.served.Load(), int64(capacity*seconds/2); got < want {
			t.Errorf("%d calls of the second flow were served, want at least %d", got, want)
		}
	})
}

func TestAdmissionShedsNothingAfterAPause(t *testing.T) {
	c := calls[0]
	saturated(t, c, 5000, func(t *testing.T, backing *saturable, s *Store) {
		offer(s, c, key, 500, time.Second, time.Minute).clients.Wait()
		backing.occupy(probeTimeout - targetLatency) // a longer pause opens the circuit breaker
		during := offer(s, c, key, 500, 3*time.Second, time.Minute)
		during.clients.Wait()
		if failed := during.shed.Load() + during.lost.Load(); failed > 0 {
			t.Errorf("%d calls failed, want 0", failed)
		}
	})
}

// A checkpoint or a compaction leaves a backlog, which a busy store takes several times as long to clear.
func TestAdmissionShedsNoBacklogOfTheUsualLoad(t *testing.T) {
	const capacity, rate, stall = 100, 80, 1500 * time.Millisecond
	for _, c := range calls {
		for _, pauses := range []time.Duration{1, 3, 10} {
			t.Run(fmt.Sprintf("%s/%d pauses", c.name, pauses), func(t *testing.T) {
				saturated(t, c, capacity, func(t *testing.T, backing *saturable, s *Store) {
					go func() {
						time.Sleep(5 * time.Second)
						for range pauses {
							time.Sleep(backing.occupy(stall/pauses)() + 20*time.Millisecond)
						}
					}()
					load := offer(s, c, key, rate, 15*time.Second, stall+maxQueueTime)
					load.clients.Wait()
					if shed, lost := load.shed.Load(), load.lost.Load(); shed+lost > 0 {
						t.Errorf("%d calls were shed and %d timed out, want none", shed, lost)
					}
				})
			})
		}
	}
}

func TestAdmissionShedsOverloadThatFollowsTheUsualLoad(t *testing.T) {
	const capacity = 100
	c := putCall(100_000)
	for rate, onset := range map[int]time.Duration{130: 10 * time.Second, 200: 2 * time.Second, 1000: 0} {
		saturated(t, c, capacity, func(t *testing.T, _ *saturable, s *Store) {
			offer(s, c, key, capacity*8/10, 5*time.Second, time.Minute)
			offer(s, c, key, rate, onset, time.Minute)
			later := offer(s, c, key, rate, 5*time.Second, time.Second)
			later.clients.Wait()
			if shed, lost := later.shed.Load(), later.lost.Load(); shed == 0 || lost > 0 {
				t.Errorf("at %d a second, %d calls were shed and %d timed out, want some and none", rate, shed, lost)
			}
		})
	}
}

func TestAdmissionBoundsWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &admission{now: time.Now, flows: map[flowID]*flow{}}
		ctx, cancel := context.WithCancel(t.Context())
		var clients sync.WaitGroup
		for i, want := range []int{maxOperations / 2, maxOperations / 4} {
			var refused atomic.Int64
			for range want + 10 {
				clients.Go(func() {
					p, err := a.enter(ctx, proto.NewKey(strconv.Itoa(i), key.Kind, "a"), 1)
					switch {
					case err == nil:
						<-ctx.Done()
						a.leave(p, true)
					case errors.Is(err, store.ErrOverloaded):
						refused.Add(1)
					case !errors.Is(err, store.ErrUnavailable):
						t.Errorf("enter = %v, want ErrUnavailable", err)
					}
				})
			}
			synctest.Wait()
			if got := refused.Load(); got != 10 {
				t.Errorf("%d of %d operations of flow %d were refused, want 10", got, want+10, i)
			}
		}
		cancel()
		clients.Wait()
		time.Sleep(time.Minute)
		p, _ := a.enter(t.Context(), key, 1)
		a.leave(p, false)
		if len(a.flows) > 0 || a.busy() {
			t.Errorf("%d flows and %d operations remain, want none", len(a.flows), a.operations)
		}
	})
}

// distant is a store of unlimited capacity behind a network.
type distant struct {
	saturable
	roundTrip time.Duration
}

func (d *distant) Get(ctx context.Context, _ proto.Key) (store.Record, error) {
	return store.Record{}, clock.Sleep(ctx, d.roundTrip)
}

// The reads begin all at once, as when a peer has crashed.
func TestAdmissionDoesNotLimitReadsByRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, rounds, roundTrip = 512, 20, 5 * time.Millisecond
		backing := &distant{roundTrip: roundTrip}
		s := New(Options{Store: backing, Probe: proto.NodeKey("t", "#probe"), Problems: health.New(zap.NewNop())})
		defer s.Close()
		began := time.Now()
		var running sync.WaitGroup
		for range clients {
			running.Go(func() {
				for range rounds {
					if _, err := s.Get(t.Context(), proto.NewKey("t", proto.KindSession, "a")); err != nil {
						t.Error(err)
					}
				}
			})
		}
		running.Wait()
		if got := int(time.Since(began) / roundTrip); got > rounds+6 { // the window doubles with each round trip
			t.Errorf("%d reads in a row took %d round trips, want at most %d", rounds, got, rounds+6)
		}
	})
}
