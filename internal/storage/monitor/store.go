// Package monitor wraps a store with metrics, health probes, a circuit breaker and admission control.
//
// It judges the store by the operations of the node and by its heartbeat. If they fail or are overdue, it writes small
// probe records and reads them back.
// [Store.Compare] detects gray failures: a store that works worse for this node than for its peers.
package monitor

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/internal/telemetry/metrics"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
	"klatch/store"
)

// Options configure a [Store]. Store and Probe are required.
type Options struct {
	Store store.Store
	// Probe is the base key of the health probe records. A rotating number is appended to its ID, so that probes reach
	// every server of the store.
	Probe proto.Key
	// Pin returns the pin for a write, or an error that refuses it. Probes are not pinned. Default: no pin.
	Pin func(context.Context) (store.Pin, error)
	// Now is the clock. Default time.Now.
	Now func() time.Time
	// Problems receives health.StoreDown while the store is unavailable, health.StoreReadOnly while it serves only
	// reads, and the diagnosis of a store.Sharded.
	Problems *health.Problems
}

const (
	// readIdle and writeIdle are how long the store may be idle before it is probed. Write probes cost more, so they
	// are less frequent.
	readIdle  = time.Second
	writeIdle = 3 * time.Second
	// probeKeys is the number of distinct probe keys.
	probeKeys = 64
	// probeWidth is the number of keys per probe. A store with one server down still responds for most keys.
	probeWidth = 3
	// probeTTL is the TTL of probe records.
	probeTTL = time.Minute
)

// Store wraps a store and monitors its operations. It is safe for concurrent use.
type Store struct {
	opts   Options
	counts sync.Map // operation → *atomic.Uint64
	times  [verbs]metrics.Histogram
	reads  *breaker
	writes *breaker
	probed atomic.Uint64 // number of keys probed so far
	trial  trial

	crowded atomic.Pointer[time.Time] // since when the samples of WatchCPU have waited in a long run queue, or nil

	reporting sync.Mutex // serializes report
	// The last faults from before the node had a cluster. They are not reported. Guarded by reporting.
	earlyRead, earlyWrite *fault
	stop                  context.CancelFunc
	watching              sync.WaitGroup
}

var (
	_ store.Store  = (*Store)(nil)
	_ store.Lister = (*Store)(nil)
)

// New wraps a store and starts probing it. The caller must call Close, which does not close the wrapped store.
func New(opts Options) *Store {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	ctx, stop := context.WithCancel(context.Background())
	s := &Store{opts: opts, stop: stop}
	s.reads = newBreaker(readIdle, s.probe(false, s.probeRead), opts.Now, s.report)
	s.writes = newBreaker(writeIdle, s.probe(true, s.probeWrite), opts.Now, s.report)
	s.watching.Go(func() { s.reads.watch(ctx) })
	s.watching.Go(func() { s.writes.watch(ctx) })
	if sharded, ok := opts.Store.(store.Sharded); ok {
		s.watching.Go(func() { s.reportShards(ctx, sharded) })
	}
	return s
}

// Close stops the probes.
func (s *Store) Close() {
	s.stop()
	s.watching.Wait()
}

// Heartbeat records that the caller has read its periodic record from the wrapped store, and then rewritten it with
// relaxed durability, beginning at the given time. While that happens every [HeartbeatInterval], neither the circuit
// breakers nor [Store.Compare] send probes of their own.
//
// On a sharded store, the record must rotate over the servers, and counts only while none of them fails.
func (s *Store) Heartbeat(began time.Time) {
	s.reads.heartbeat.Store(began.UnixNano())
	s.writes.heartbeat.Store(began.UnixNano())
	s.trial.observe(true, began, s.opts.Now(), false)
}

// Down reports whether the store is unavailable or has not responded yet.
func (s *Store) Down() bool {
	select {
	case <-s.reads.up:
		return s.reads.fault.Load() != nil
	default:
		return true
	}
}

// Recovering reports whether reads have just recovered from an outage, while the circuit breaker for writes still waits
// for its next successful probe. It is true for at most the duration of that probe.
func (s *Store) Recovering() bool {
	f := s.writes.fault.Load()
	since := time.Duration(s.opts.Now().UnixNano() - s.reads.recovered.Load())
	return f != nil && f.open != nil && !s.Down() && since.Abs() < retryInterval+probeTimeout
}

// Up returns a channel that is closed on the store's first response.
func (s *Store) Up() <-chan struct{} { return s.reads.up }

// Refuse makes all operations fail with the given error, even if the store is healthy. Pass nil to resume.
func (s *Store) Refuse(all *store.RefusedError) {
	s.reads.refusal.Store(all)
	s.writes.refusal.Store(all)
}

// Refuses reports whether all operations fail because of [Store.Refuse].
func (s *Store) Refuses() bool { return s.writes.refusal.Load() != nil }

// AdmitWrite returns store.ErrOverloaded if a write in the default lane would probably be shed. Call it before the
// reads that prepare the write, or those of a flood take the store's capacity from the writes that it could serve.
func (s *Store) AdmitWrite(tenant string, kind proto.Kind) error {
	if s.writes.admission.accept(flowID{tenant, kind, DefaultLane}) {
		return nil
	}
	s.count(operation{kind, verbPut, outcomeOverloaded}, true)
	return s.BlameCPU(errOverloaded)
}

// Get implements store.Store.
func (s *Store) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	return run(ctx, s, verbGet, key, 1, func(ctx context.Context) (store.Record, error) {
		return s.opts.Store.Get(ctx, key)
	})
}

// GetMany implements store.Store. Each key counts as one operation.
func (s *Store) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	records, err := run(ctx, s, verbGetMany, keys[0], len(keys), func(ctx context.Context) ([]store.Record, error) {
		return s.opts.Store.GetMany(ctx, keys)
	})
	o := outcomeOf(err)
	for _, key := range keys[1:] { // run has counted the first
		s.counter(operation{key.Kind, verbGetMany, o}).Add(1)
	}
	return records, err
}

// Put implements store.Store.
func (s *Store) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return run(ctx, s, verbPut, key, writeCost(value), func(ctx context.Context) (store.CAS, error) {
		return s.opts.Store.Put(ctx, key, value, opts)
	})
}

// Delete implements store.Store.
func (s *Store) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	_, err := run(WithLane(ctx, ReleaseLane), s, verbDelete, key, 1, func(ctx context.Context) (any, error) {
		return nil, s.opts.Store.Delete(ctx, key, cas)
	})
	return err
}

// Transact implements store.Store. It counts as one operation, with the kind of its first record.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	var first proto.Key
	if len(changes) > 0 {
		first = changes[0].Key
	}
	cost := 0
	for i := range changes {
		cost += writeCost(changes[i].Value)
	}
	return run(ctx, s, verbTransact, first, cost, func(ctx context.Context) ([]store.CAS, error) {
		return s.opts.Store.Transact(ctx, changes)
	})
}

// run calls do if the circuit breaker allows it, and traces, times and counts the operation. It pins writes.
func run[T any](
	ctx context.Context, s *Store, v verb, key proto.Key, cost int, do func(context.Context) (T, error),
) (result T, err error) {
	ctx, span := tracing.Start(ctx, spanNames[v])
	b, write := s.reads, v != verbGet && v != verbGetMany
	if write {
		b = s.writes
	}
	p, err := b.allow(ctx, v, key, cost)
	allowed := err == nil
	if allowed && write && s.opts.Pin != nil {
		var pin store.Pin
		pin, err = s.opts.Pin(ctx)
		ctx = store.WithPin(ctx, pin)
	}
	if err == nil {
		result, err = do(ctx)
	}
	o := outcomeOf(err)
	s.count(operation{key.Kind, v, o}, write)
	if o > outcomeConflict {
		span.Fail(err)
	}
	span.End()
	if allowed {
		now := s.opts.Now()
		s.times[v].Observe(now.Sub(p.began))
		// A canceled call is not a store failure, and only an applied write proves that writes work.
		s.trial.observe(write && o == outcomeOK, p.began, now, o.failed() && ctx.Err() == nil)
		b.record(ctx, p, o, err)
	}
	return result, s.BlameCPU(err)
}

// Barrier implements store.Confirmer. The barrier fails fast while the write breaker is open.
func (s *Store) Barrier() store.Barrier {
	barrier := store.NewBarrier(s.opts.Store)
	if barrier == nil {
		return nil
	}
	return func(ctx context.Context) error {
		p, err := s.writes.allow(ctx, verbPut, s.opts.Probe, 1)
		if err == nil {
			err = barrier(ctx)
			s.writes.record(ctx, p, outcomeOf(err), err)
		}
		return err
	}
}

// List implements store.Lister. It returns errors.ErrUnsupported if the wrapped store cannot list.
func (s *Store) List(ctx context.Context, r store.Range, visit func(proto.Key, store.Record) error) error {
	if refusal := s.reads.refusal.Load(); refusal != nil {
		return refusal
	}
	var refused error // from visit, so not a store failure
	err := store.ListRange(ctx, s.opts.Store, r, func(key proto.Key, record store.Record) error {
		refused = visit(key, record)
		return refused
	})
	if refused == nil && !errors.Is(err, errors.ErrUnsupported) {
		s.count(operation{r.Prefix.Kind, verbList, outcomeOf(err)}, false)
	}
	return err
}

// Count implements store.Counter. It returns errors.ErrUnsupported if the wrapped store cannot count.
func (s *Store) Count(ctx context.Context, prefix proto.Key) (int, error) {
	if refusal := s.reads.refusal.Load(); refusal != nil {
		return 0, refusal
	}
	count, err := store.Count(ctx, s.opts.Store, prefix)
	if !errors.Is(err, errors.ErrUnsupported) {
		s.count(operation{prefix.Kind, verbList, outcomeOf(err)}, false)
	}
	return count, err
}

// probe returns a function that probes several keys concurrently. That function returns nil as soon as one probe
// shows that at least part of the store works, and otherwise one of the errors.
func (s *Store) probe(write bool, one func(context.Context, proto.Key) error) func(context.Context) error {
	attempt := func(ctx context.Context) error {
		began := s.opts.Now()
		results := make(chan error, probeWidth)
		for range probeWidth {
			key := s.opts.Probe
			key.ID += "-" + strconv.FormatUint(s.probed.Add(1)%probeKeys, 10)
			s.watching.Go(func() { results <- one(ctx, key) })
		}
		var err error
		for range probeWidth {
			err = <-results
			s.trial.observe(write, began, s.opts.Now(), err != nil)
			if err == nil || errors.Is(err, store.ErrPartial) {
				return nil
			}
		}
		if s.opts.Now().Sub(began) >= probeTimeout {
			return slowProbeError{err}
		}
		return err
	}
	return func(ctx context.Context) error { return WithTimeout(ctx, probeTimeout, s.Congested, attempt) }
}

func (s *Store) probeRead(ctx context.Context, key proto.Key) error {
	_, err := s.opts.Store.Get(ctx, key)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// probeWrite writes a small record and reads it back.
func (s *Store) probeWrite(ctx context.Context, key proto.Key) error {
	return s.writeAndRead(ctx, key, proto.NodeRecord{}.Encode())
}

func (s *Store) writeAndRead(ctx context.Context, key proto.Key, value []byte) error {
	cas, err := s.opts.Store.Put(ctx, key, value, store.PutOptions{TTL: probeTTL, Durability: store.Relaxed})
	if err != nil {
		return err
	}
	record, err := s.opts.Store.Get(ctx, key)
	if err == nil && record.CAS != cas {
		return fmt.Errorf("%w: a write could not be read back", store.ErrUnavailable)
	}
	return err
}

// report sets or clears the store's health problems.
func (s *Store) report() {
	s.reporting.Lock()
	defer s.reporting.Unlock()
	read, write := s.reads.fault.Load(), s.writes.fault.Load()
	if s.opts.Problems.LacksCluster() {
		s.earlyRead, s.earlyWrite = read, write
	}
	down, readOnly := "", ""
	toCheck := "its load and the network path to it"
	switch s.opts.Store.(type) {
	case store.FileConn:
		toCheck = "the load of its disk, and which program has locked the file"
	case store.Sharded:
		toCheck = "the cause"
	case store.Peered:
		toCheck = "which of the nodes that hold the data are running: klatch status names them"
	}
	if s.opts.Problems.Has(health.CPULow) {
		toCheck = "the CPU of this node first, and then " + toCheck
	}
	if read != nil && read != s.earlyRead {
		down = fmt.Sprintf("the store is unavailable, so sessions cannot be changed: check %s (%v)",
			toCheck, withoutKey(read.cause))
	} else if write != nil && write != s.earlyWrite {
		if refused, ok := errors.AsType[*store.RefusedError](write.cause); ok {
			readOnly = "sessions can only be read, because " + refused.Reason
		} else {
			readOnly = fmt.Sprintf("sessions can only be read, because the store does not respond to writes: "+
				"check %s (%v)", toCheck, withoutKey(write.cause))
		}
	}
	s.opts.Problems.Set(health.StoreDown, down)
	s.opts.Problems.Set(health.StoreReadOnly, readOnly)
}

// reportShards reports the diagnosis of a sharded store until ctx ends.
func (s *Store) reportShards(ctx context.Context, sharded store.Sharded) {
	for clock.Sleep(ctx, retryInterval) == nil {
		diagnosis := sharded.Diagnose()
		s.opts.Problems.Revise(health.StorePartial, diagnosis.Partial)
		s.opts.Problems.Set(health.StoreUnsafe, diagnosis.Unsafe)
	}
}

// withoutKey strips the outermost wrapper of an error, in which drivers name the record.
func withoutKey(err error) error {
	if inner := errors.Unwrap(err); inner != nil {
		return inner
	}
	return err
}
