package embedded

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"

	"klatch/internal/platform/disk"
)

// prefetchPath is where a member prefetches its records up to the revision in the query.
const prefetchPath = "/klatch/prefetch"

// prefetchValue is a variable so that tests can observe it.
var prefetchValue = disk.Prefetch

// compact discards the revisions before the given one on all members, and waits until their pages are free on m.
//
// etcd blocks all writes while it checksums a batch of 1000 revisions, whatever their size, and bbolt reads whatever is
// not in the page cache 4 KiB at a time. With large records, one batch took over five seconds. Smaller batches are no
// remedy: each one commits, so compaction would fall behind small writes. Instead, all members first load the revisions
// without holding a lock. The peers may take twice as long for that as m, plus timeout.
func (s *nodeStore) compact(ctx context.Context, m *member, revision int64, timeout time.Duration) error {
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	var peers sync.WaitGroup
	for _, address := range s.Others(m.peers(nil)) {
		peers.Go(func() { // a member that fails to prefetch only compacts more slowly
			_ = s.Network.Get(waiting, address, fmt.Sprintf("%s?revision=%d", prefetchPath, revision), new(struct{}))
		})
	}
	began := time.Now()
	_, _ = m.prefetch(ctx, revision)
	giveUp := time.AfterFunc(timeout+time.Since(began), cancel)
	defer giveUp.Stop()
	peers.Wait()
	_, err := m.client.Compact(ctx, revision, clientv3.WithCompactPhysical())
	if errors.Is(err, rpctypes.ErrCompacted) {
		return nil
	}
	return err
}

// prefetch loads what a compaction to revision would read into memory.
func (m *member) prefetch(ctx context.Context, revision int64) (struct{}, error) {
	return struct{}{}, m.do(func() error {
		for from := []byte{0}; from != nil && ctx.Err() == nil; {
			from = prefetchBatch(ctx, m.etcd.Server.Backend(), from, revision)
		}
		return ctx.Err()
	})
}

// prefetchBatch loads some revisions, starting at the key from. It returns the next key, or nil if there is none. Each
// batch has its own transaction, because bbolt cannot reuse pages while one is open.
func prefetchBatch(ctx context.Context, data backend.Backend, from []byte, revision int64) (next []byte) {
	tx := data.ConcurrentReadTx()
	tx.RLock()
	defer tx.RUnlock()
	if compacted, _ := mvcc.UnsafeReadScheduledCompact(tx); compacted >= revision {
		return nil
	}
	keys, values := nextRevisions(tx, from, mvcc.RevToBytes(mvcc.Revision{Main: revision + 1}, mvcc.NewRevBytes()))
	if len(keys) == 0 {
		return nil
	}
	for _, value := range values {
		if len(value) > os.Getpagesize() && ctx.Err() == nil { // the search has loaded most of the smaller ones
			prefetchValue(value)
		}
	}
	return append(bytes.Clone(keys[len(keys)-1]), 0)
}
