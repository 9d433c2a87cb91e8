package fake

import (
	"context"
	"hash/crc32"
	"slices"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

// Shards is a base for package intent that fails like Couchbase: each shard has its own log, and a durable write
// protects only the earlier writes of its shard. The zero value is empty. It is safe for concurrent use.
type Shards struct {
	// Refuse may fail an operation before it is applied. It is optional.
	Refuse func(method Method, key proto.Key) error

	mu      sync.Mutex // guards the fields below
	records map[proto.Key]revision
	tails   [1024][]revision // what the writes since the shard's last durable one have replaced
	last    store.CAS
}

// revision is a state of a key. Its CAS is zero if there is no record.
type revision struct {
	store.Record
	key     proto.Key
	expires time.Time
}

func (r revision) live() bool {
	return r.CAS != 0 && (r.expires.IsZero() || r.expires.After(time.Now()))
}

// Shard returns the number of the shard that holds key.
func (s *Shards) Shard(key proto.Key) int {
	return int(crc32.ChecksumIEEE([]byte(key.Wire())) % uint32(len(s.tails)))
}

// Crash undoes the last writes of each shard. Given the number of those that are not durable, lose returns how many.
func (s *Shards) Crash(lose func(n int) int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, tail := range s.tails {
		for _, old := range slices.Backward(tail[len(tail)-lose(len(tail)):]) {
			s.records[old.key] = old
		}
		s.tails[i] = nil
	}
}

// Keys returns the keys of the live records.
func (s *Shards) Keys() (keys []proto.Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for key, r := range s.records {
		if r.live() {
			keys = append(keys, key)
		}
	}
	return keys
}

func (s *Shards) refusal(method Method, key proto.Key) error {
	if s.Refuse == nil {
		return nil
	}
	return s.Refuse(method, key)
}

// Get implements intent.Base.
func (s *Shards) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, _, err := s.GetExpiry(ctx, key)
	return record, err
}

// GetExpiry implements intent.Base.
func (s *Shards) GetExpiry(_ context.Context, key proto.Key) (store.Record, time.Time, error) {
	if err := s.refusal(Get, key); err != nil {
		return store.Record{}, time.Time{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.records[key]
	if !r.live() {
		return store.Record{}, time.Time{}, store.ErrNotFound
	}
	return store.Record{Value: append([]byte{}, r.Value...), CAS: r.CAS}, r.expires, nil
}

// Put implements intent.Base.
func (s *Shards) Put(_ context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := s.refusal(Put, key); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last++
	next := revision{key: key, Record: store.Record{Value: slices.Clone(value), CAS: s.last}}
	if opts.TTL != store.Forever {
		next.expires = time.Now().Add(opts.TTL)
	}
	if err := s.write(next, opts); err != nil {
		return 0, err
	}
	return next.CAS, nil
}

// Delete implements intent.Base.
func (s *Shards) Delete(_ context.Context, key proto.Key, cas store.CAS) error {
	return s.remove(key, store.PutOptions{CAS: cas})
}

// Discard implements intent.Base.
func (s *Shards) Discard(_ context.Context, key proto.Key, cas store.CAS) error {
	return s.remove(key, store.PutOptions{CAS: cas, Durability: store.Relaxed})
}

func (s *Shards) remove(key proto.Key, opts store.PutOptions) error {
	if err := s.refusal(Delete, key); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.write(revision{key: key}, opts)
}

// write stores next if the precondition holds. The caller must hold mu.
func (s *Shards) write(next revision, opts store.PutOptions) error {
	old := s.records[next.key]
	old.key = next.key
	switch {
	case opts.CAS == store.Any:
	case old.live() && opts.CAS != old.CAS:
		return store.ErrConflict
	case !old.live() && opts.CAS != store.Absent:
		return store.ErrNotFound
	}
	if s.records == nil {
		s.records = map[proto.Key]revision{}
	}
	s.records[next.key] = next
	tail := &s.tails[s.Shard(next.key)]
	*tail = append(*tail, old)
	if opts.Durability == store.Durable {
		*tail = nil
	}
	return nil
}
