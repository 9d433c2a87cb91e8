package embedded

import (
	"bytes"
	"context"
	"time"

	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"klatch/internal/clock"
)

// etcd keeps an index of all keys on the heap. With small records, that index exhausts a node's memory long before the
// database is full. So each member measures it, and the store counts as full once it reaches a member's budget.

const (
	// keyOverhead is the memory that etcd needs for a key besides its name, including the set of live revisions that a
	// compaction builds. TestKeyIndexEstimateCoversHeap compares it with the real figure.
	keyOverhead = 208
	// indexPage is the number of keys that are measured at a time. Writes wait meanwhile.
	indexPage = 1000

	// The index is measured again once writes may have changed it by 1/remeasurePart of its budget. Otherwise, the
	// pause is measurePauseShare times the duration of the last measurement, but at most maxMeasurePause.
	remeasurePart     = 32
	measurePauseShare = 200
	maxMeasurePause   = 5 * time.Minute

	// Deleted keys are not measured, but stay in the index until a compaction. So one is due once writes may have
	// changed the index by 1/recompactPart of its budget. At most half of those writes have deleted a new key.
	recompactPart = 6
)

// watchKeyIndex keeps m.indexBytes current until ctx is done.
func (s *nodeStore) watchKeyIndex(ctx context.Context, m *member) {
	var due time.Time
	var measuredAt int64 // the count of written revisions
	for ctx.Err() == nil {
		began := time.Now()
		written := m.written.revisions.Load()
		if began.After(due) || s.mayChangeIndex(written-measuredAt, remeasurePart) {
			size, err := guard(m, func() (int64, error) { return measureKeyIndex(ctx, m.etcd.Server.KV()) })
			if err != nil {
				return // the member is stopping, or has reported its failure
			}
			m.indexBytes.Store(size)
			measuredAt = written
			due = time.Now().Add(min(measurePauseShare*time.Since(began), maxMeasurePause))
		}
		// A flood of keys must be noticed soon. The disk check already wakes the process this often.
		_ = clock.AwaitTick(ctx, diskInterval) // the loop condition checks ctx
	}
}

// mayChangeIndex reports whether this many new revisions can change the key index by 1/part of its budget.
func (s *nodeStore) mayChangeIndex(revisions, part int64) bool {
	budget := s.peering.MaxIndexBytes
	return budget > 0 && revisions*keyOverhead >= budget/part
}

// measureKeyIndex estimates the memory that the existing keys take. It does not read the database file.
func measureKeyIndex(ctx context.Context, kv mvcc.KV) (size int64, err error) {
	from := []byte{0}
	unbounded := []byte{}
	for ctx.Err() == nil {
		page, err := kv.Range(ctx, from, unbounded, mvcc.RangeOptions{Limit: indexPage, FastKeysOnly: true})
		if err != nil {
			return 0, err
		}
		for _, found := range page.KVs {
			size += keyOverhead + int64(len(found.Key))
		}
		if len(page.KVs) < indexPage {
			return size, nil
		}
		from = append(bytes.Clone(page.KVs[indexPage-1].Key), 0)
	}
	return 0, ctx.Err()
}

// Fullness implements store.Gauged. A member adds the latest measurement of its own index to the members' reports,
// which are up to a second older.
func (s *nodeStore) Fullness(ctx context.Context) (float64, error) {
	fullness, err := s.Client.Fullness(ctx)
	if m := s.progress.get().member; m != nil {
		fullness = max(fullness, s.indexFullness(m))
	}
	return fullness, err
}

// indexFullness returns the share of its budget that the key index of m takes.
func (s *nodeStore) indexFullness(m *member) float64 {
	if s.peering.MaxIndexBytes == 0 {
		return 0
	}
	return float64(m.indexBytes.Load()) / float64(s.peering.MaxIndexBytes)
}
