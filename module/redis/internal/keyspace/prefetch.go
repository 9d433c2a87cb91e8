package keyspace

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// A transaction reveals its keys one by one, and a script need not declare them. Reading each from the store would cost
// a round trip per key. After a few such reads, the transaction therefore becomes a dry run, in which every key that is
// not in memory appears to be missing. Its outcome is discarded, those keys are read in batches, and the work runs
// again. This resembles the reconnaissance queries of Calvin (Thomson et al., 2012), and affects only speed.

const (
	// minSingleReads is the number of records that a run reads one by one before it may become a dry run.
	minSingleReads = 4
	// maxDryRuns limits an attempt's complete dry runs. Keys that depend on the values of others take more than one.
	maxDryRuns = 3
	// A dry run may skip minSkipped keys, or skipGrowth times those read so far. It is then cut short, because work
	// that looks for an existing key would never end.
	minSkipped = 128
	skipGrowth = 8
	// prefetchShare is how many times larger record.Options.InUseBytes is than what an attempt may prefetch.
	prefetchShare = 2
)

// errCutShort ends a dry run. Like any outcome of one, it is discarded.
var errCutShort = errors.New("the dry run has skipped enough keys")

// prefetcher batches the store reads of one attempt. The zero value is ready to use.
type prefetcher struct {
	// entries holds the records read so far, which the near cache may not keep. A missing record maps to nil.
	entries map[proto.Key]*cacheEntry
	bytes   int // of entries
	dryRuns int
	resumes bool // the previous run was cut short, so this one needs no single reads first

	// These describe the current run.
	reads   int
	waited  time.Duration // for those reads
	skipped []proto.Key
}

// DryRun reports whether the outcome of the work will be discarded, because the transaction has only noted some keys
// instead of reading them. Work that depends on values should then limit its time: it may be in an endless loop.
func (u *Txn) DryRun() bool { return len(u.prefetcher.skipped) > 0 }

// shouldSkip reports whether to leave a read to the next batch. That repeats the run, which has taken elapsed so far,
// so it pays only if most of that time went into reads.
func (p *prefetcher) shouldSkip(elapsed time.Duration) bool {
	pays := p.resumes || p.reads >= minSingleReads && p.waited >= elapsed/2
	return len(p.skipped) > 0 || pays && p.dryRuns < maxDryRuns
}

// full reports whether the current run may skip no more keys.
func (p *prefetcher) full() bool { return len(p.skipped) >= max(minSkipped, skipGrowth*len(p.entries)) }

// readBase returns the record of a key that the transaction uses for the first time, or nil if there is none. fresh
// reports whether this attempt has read it from the store.
func (u *Txn) readBase(ctx context.Context, key proto.Key) (base *cacheEntry, fresh bool, err error) {
	m, p := u.manager, u.prefetcher
	if base, ok := u.readEarlier(key); ok {
		return base, true, nil
	}
	want := record.Want{Level: u.level, Arrived: u.Now}
	if entry, hit := m.table.Lookup(key, want); hit {
		if entry.CAS == store.Absent {
			return nil, false, nil
		}
		return entry, false, m.records.Reserve(ctx, u.held, key)
	}
	if p.full() {
		return nil, false, errCutShort
	}
	began := m.records.Now()
	if p.shouldSkip(began.Sub(u.Now)) {
		p.skipped = append(p.skipped, key)
		return nil, false, nil
	}
	if u.writing {
		want.Level = record.Latest
	}
	base, err = u.readRecord(ctx, key, want)
	p.reads++
	p.waited += m.records.Now().Sub(began)
	return base, want.Level == record.Latest, err
}

// readEarlier returns a record that the attempt has read before this run.
func (u *Txn) readEarlier(key proto.Key) (entry *cacheEntry, ok bool) {
	if entry, ok = u.snapshot[key]; !ok {
		entry, ok = u.prefetcher.entries[key]
	}
	return entry, ok
}

// fetch reads the records that the dry run u has skipped, as far as memory allows and until caller ends. It leaves the
// rest, and the reporting of errors, to the single reads of the next run.
//
// The size of a record is unknown until it has been read. So the batches start small, and the order is random, which
// makes the records so far a fair sample of the next batch.
func (p *prefetcher) fetch(caller context.Context, u *Txn) {
	keys := p.skipped
	*p = prefetcher{entries: p.entries, bytes: p.bytes, dryRuns: p.dryRuns, resumes: p.full()}
	if !p.resumes {
		p.dryRuns++
	}
	if p.entries == nil {
		p.entries = make(map[proto.Key]*cacheEntry, len(keys))
	}
	for _, v := range u.order {
		if _, kept := u.readEarlier(v.key); v.fresh && !kept {
			p.keep(v.key, v.base)
		}
	}
	rand.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
	before := p.bytes
	for done := 0; done < len(keys); {
		count := min(2*done+2, store.PortableChanges, len(keys)-done)
		average := (p.bytes - before) / max(done, 1)
		if caller.Err() != nil || p.readBatch(u, keys[done:done+count], count*average) != nil {
			p.dryRuns = maxDryRuns
			return
		}
		done += count
	}
}

// readBatch reserves the expected number of bytes, and reads some records.
func (p *prefetcher) readBatch(u *Txn, keys []proto.Key, expected int) error {
	m, total := u.manager, p.bytes+expected
	if int64(total) > m.records.InUseBytes/prefetchShare {
		return budget.ErrExhausted
	}
	if err := m.records.ReserveBytes(u.ctx, u.held, budget.Excess(total)); err != nil {
		return err
	}
	entries, err := m.table.GetMany(store.WithoutSnapshot(u.ctx), keys)
	for i, entry := range entries {
		p.keep(keys[i], entry)
	}
	return err
}

func (p *prefetcher) keep(key proto.Key, entry *cacheEntry) {
	if entry == nil || entry.CAS == store.Absent {
		p.entries[key] = nil
		return
	}
	p.entries[key] = entry
	p.bytes += entry.Value.size
}
