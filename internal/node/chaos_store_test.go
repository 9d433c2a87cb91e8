package node

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// storeFaults are the simulated faults between one node and its store. A test can change them at any time.
type storeFaults struct {
	seed uint64

	mu    sync.Mutex               // guards all below
	slow  time.Duration            // the longest delay of a request, and of its answer
	lose  float64                  // the probability that a write gets no answer; such a write may also reach the store late
	down  bool                     // true: no operation reaches the store
	hang  bool                     // while down, operations fail only when their context ends
	count map[proto.Key]int        // the number of operations so far
	hold  map[string]chan struct{} // by id; a read returns the store's answer only after this channel is closed
	reads map[string]int           // the number of reads, by id
}

// fate describes the faults of one operation.
type fate struct {
	there, back      time.Duration
	lost, down, hang bool
	late             time.Duration // if not zero, the write arrives this long after its sender has given up
}

// fate returns the faults of the next operation on a key. The faults depend on the seed, the node, the kind of the key and the
// number of earlier operations on the key. They do not depend on the scheduler, so a seed gives the same faults again.
func (f *storeFaults) fate(key proto.Key, node string) fate {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.count == nil {
		f.count = map[proto.Key]int{}
	}
	f.count[key]++
	h := fnv.New64a()
	fmt.Fprint(h, node, key.Kind, f.count[key])
	random := rand.New(rand.NewPCG(f.seed, h.Sum64()))
	is := fate{lost: random.Float64() < f.lose, down: f.down, hang: f.hang}
	if f.slow > 0 {
		is.there, is.back = time.Duration(random.Int64N(int64(f.slow))), time.Duration(random.Int64N(int64(f.slow)))
	}
	if is.lost && random.IntN(2) == 0 {
		is.late = time.Duration(random.Int64N(int64(100 * time.Millisecond)))
	}
	return is
}

func (f *storeFaults) set(slow time.Duration, lose float64, down bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.slow, f.lose, f.down = slow, lose, down
}

// disconnect makes all operations fail, at once or after their timeout.
func (f *storeFaults) disconnect(hang bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.down, f.hang = true, hang
}

func (f *storeFaults) isDown() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.down
}

// faultyStore is the store as one boot of a node sees it, with the simulated faults.
type faultyStore struct {
	store store.Store
	node  *chaosNode
	dead  atomic.Bool // true: the node has crashed and sends no more operations
}

// refused returns an error if the simulated network drops the operation.
func (s *faultyStore) refused(ctx context.Context, is fate) error {
	if is.down && is.hang {
		_ = clock.Sleep(ctx, 10*time.Second)
	}
	if is.down || s.dead.Load() {
		return fmt.Errorf("%w: the way to it is cut", store.ErrUnavailable)
	}
	return nil
}

// Get implements store.Store.
func (s *faultyStore) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	is := s.node.faults.fate(key, s.node.name)
	if err := s.refused(ctx, is); err != nil {
		return store.Record{}, err
	}
	if err := clock.Sleep(ctx, is.there); err != nil {
		return store.Record{}, fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	record, err := s.store.Get(ctx, key)
	s.node.faults.held(key)
	if late := clock.Sleep(ctx, is.back); late != nil {
		return store.Record{}, fmt.Errorf("%w: %w", store.ErrUnavailable, late)
	}
	return record, err
}

// GetMany implements store.Store. The first key decides the fate of the call.
func (s *faultyStore) GetMany(ctx context.Context, keys []proto.Key) ([]store.Record, error) {
	is := s.node.faults.fate(keys[0], s.node.name)
	if err := s.refused(ctx, is); err != nil {
		return nil, err
	}
	records, err := s.store.GetMany(ctx, keys)
	if late := clock.Sleep(ctx, is.there+is.back); late != nil {
		return nil, fmt.Errorf("%w: %w", store.ErrUnavailable, late)
	}
	return records, err
}

// Put implements store.Store.
func (s *faultyStore) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	return change(ctx, s, key, func(ctx context.Context) (store.CAS, error) {
		return s.store.Put(ctx, key, value, opts)
	})
}

// Delete implements store.Store.
func (s *faultyStore) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	_, err := change(ctx, s, key, func(ctx context.Context) (store.CAS, error) {
		return 0, s.store.Delete(ctx, key, cas)
	})
	return err
}

// Transact implements store.Store.
func (s *faultyStore) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	return change(ctx, s, changes[0].Key, func(ctx context.Context) ([]store.CAS, error) {
		return s.store.Transact(ctx, changes)
	})
}

// change sends a write to the store. The write arrives even if the caller no longer waits for the answer. It may arrive after
// writes that were sent later.
func change[T any](ctx context.Context, s *faultyStore, key proto.Key, do func(context.Context) (T, error)) (T, error) {
	var none T
	is := s.node.faults.fate(key, s.node.name)
	if err := s.refused(ctx, is); err != nil {
		return none, err
	}
	time.Sleep(is.there)
	if is.late > 0 {
		s.node.rig.ending.Go(func() {
			time.Sleep(is.late)
			_, _ = do(context.WithoutCancel(ctx)) // the caller already has an error
		})
		return none, fmt.Errorf("%w: no answer in time", store.ErrAmbiguous)
	}
	cas, err := do(context.WithoutCancel(ctx))
	if late := clock.Sleep(ctx, is.back); late != nil {
		return none, fmt.Errorf("%w: %w", store.ErrAmbiguous, late)
	}
	if is.lost {
		return none, fmt.Errorf("%w: the answer was lost", store.ErrAmbiguous)
	}
	return cas, err
}

// holdReads delays the answers to all reads of an id until the test calls release.
func (f *storeFaults) holdReads(id string) (release func()) {
	gate := make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.hold = map[string]chan struct{}{id: gate}
	return func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.hold, id)
		close(gate)
	}
}

func (f *storeFaults) held(key proto.Key) {
	f.mu.Lock()
	if f.reads == nil {
		f.reads = map[string]int{}
	}
	f.reads[key.ID]++
	gate := f.hold[key.ID]
	f.mu.Unlock()
	if gate != nil {
		<-gate
	}
}

// readsOf returns how often the node has read an id from the store.
func (f *storeFaults) readsOf(id string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.reads[id]
}
