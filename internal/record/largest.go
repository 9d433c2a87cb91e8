package record

import (
	"context"
	"errors"
	"sync"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// The quota meter cannot supply the largest records, because it reads only a sample of most kinds. So they take a scan
// of their own, which runs only while an operator is looking.

const (
	// The result of a scan is reused for minScanReuse, or for scanReuseShare times its duration.
	minScanReuse   = time.Second
	scanReuseShare = 10
	// scanWait is how long a caller waits for a scan that it has started.
	scanWait = 200 * time.Millisecond
	// scanSlice is how long a scan works before it pauses for as long.
	scanSlice   = 20 * time.Millisecond
	scanTimeout = 30 * time.Minute
	// maxScanResults is the number of tenants whose last result is kept.
	maxScanResults = 32
)

// Scan is the result of a search for the largest records.
type Scan struct {
	Records  []Ranked  // at most MaxRanked, largest first
	Finished time.Time // zero until the first scan has finished
	Examined int       // the number of records read
	Error    string    // why the scan is incomplete, if it is
	// FromMemory reports that the store cannot list, so that the scan covered only what this node has cached.
	FromMemory bool
	// Pending reports that the result is outdated, and that a later call will return a newer one.
	Pending bool

	reuseUntil time.Time
}

// scans holds the latest results of a node, which runs one scan at a time.
type scans struct {
	mu      sync.Mutex // guards the fields below
	running bool
	results map[string]Scan
}

// Largest returns the largest live records of all kinds in source, which must hold the engine's records. It covers one
// tenant or, if tenant is empty, those that all returns.
//
// If the last result is outdated, Largest starts a scan in the background and waits for it briefly. A scan reads every
// record, but pauses half of the time and does not fill the near cache.
func (e *Engine) Largest(ctx context.Context, source store.Store, tenant string, all func() []string) Scan {
	e.scans.mu.Lock()
	done := make(chan struct{})
	started := !e.scans.running && !e.scans.results[tenant].fresh() && e.reads.Go(func() {
		defer close(done)
		tenants := []string{tenant}
		if tenant == "" {
			tenants = all()
		}
		e.scans.finish(tenant, e.scan(source, tenants))
	})
	e.scans.running = e.scans.running || started
	e.scans.mu.Unlock()
	if started {
		select {
		case <-done:
		case <-time.After(scanWait):
		case <-ctx.Done():
		}
	}
	e.scans.mu.Lock()
	defer e.scans.mu.Unlock()
	result := e.scans.results[tenant]
	result.Pending = !result.fresh()
	return result
}

func (s Scan) fresh() bool { return time.Now().Before(s.reuseUntil) }

func (s *scans) finish(tenant string, result Scan) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.results == nil || len(s.results) == maxScanResults {
		s.results = map[string]Scan{}
	}
	s.running, s.results[tenant] = false, result
}

// scanner is one scan.
type scanner struct {
	Scan
	source  store.Store
	floor   int64     // the size that a record must exceed to be ranked
	resumed time.Time // the end of the last pause
}

func (e *Engine) scan(source store.Store, tenants []string) Scan {
	ctx, cancel := context.WithTimeout(e.life, scanTimeout)
	defer cancel()
	began := time.Now()
	s := scanner{source: source, resumed: began}
	for _, tenant := range tenants {
		e.eachTable(func(t anyTable) {
			if s.Error != "" {
				return
			}
			if err := t.scan(ctx, &s, tenant); err != nil {
				s.Error = err.Error()
			}
		})
	}
	s.Records, s.Finished = Rank(s.Records, MaxRanked), time.Now()
	s.reuseUntil = s.Finished.Add(max(minScanReuse, scanReuseShare*s.Finished.Sub(began)))
	return s.Scan
}

// pace pauses if the scan has used up its time slice.
func (s *scanner) pace(ctx context.Context) error {
	if time.Since(s.resumed) < scanSlice {
		return nil
	}
	defer func() { s.resumed = time.Now() }()
	return clock.Sleep(ctx, scanSlice)
}

func (t *Table[V]) scan(ctx context.Context, s *scanner, tenant string) error {
	if t.kind.ID.Class() == proto.ClusterMetadata {
		return nil
	}
	visit := func(key proto.Key, stored store.Record) error {
		s.Examined++
		bytes, value, err := t.measure(ctx, key, stored.Value, s.floor)
		if err != nil {
			return err
		}
		if bytes > s.floor {
			name, _ := t.name(key, value)
			if s.Records = append(s.Records, Ranked{Key: key, Name: name, Bytes: bytes}); len(s.Records) > 2*MaxRanked {
				s.Records = Rank(s.Records, MaxRanked)
				s.floor = s.Records[MaxRanked-1].Bytes
			}
		}
		return s.pace(ctx)
	}
	prefix := proto.Key{Tenant: tenant, Kind: t.kind.ID}
	if err := store.List(ctx, s.source, prefix, visit); !errors.Is(err, errors.ErrUnsupported) {
		if err != nil {
			return err
		}
		return s.pace(ctx) // there may be thousands of empty tenants
	}
	s.FromMemory = true
	for key := range t.engine.memory.of(prefix).All() {
		if key.Tenant == tenant && key.Kind == prefix.Kind {
			if err := t.engine.ReadEach(ctx, []proto.Key{key}, visit); err != nil {
				return err
			}
		}
	}
	return s.pace(ctx)
}

// measure applies Kind.Measure to a stored record. It returns zero for one that is dead or corrupt, and may do so for
// one that does not exceed floor.
func (t *Table[V]) measure(
	ctx context.Context, key proto.Key, data []byte, floor int64,
) (bytes int64, value V, err error) {
	if bytes = int64(len(data)); bytes == 0 || t.kind.Measure == nil && bytes <= floor {
		return 0, value, nil
	}
	if value, err = t.tryDecode(key, data); err != nil || !t.live(value) {
		return 0, value, nil
	}
	if t.kind.Measure != nil {
		bytes, err = t.kind.Measure(ctx, key, value)
	}
	return bytes, value, err
}
