package node

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
)

// A new node cannot use its peers' cache entries: they predate its staleness barrier, and it has missed the
// invalidations since. So it fetches only their keys, and reads the records from the store in batches.

const (
	// warmUpTimeout is the most by which warming up delays readiness.
	warmUpTimeout = 2 * time.Second
	// warmUpPeerTimeout limits the wait for the peers' keys, and then the wait for the node to be in sync.
	warmUpPeerTimeout = 500 * time.Millisecond
	// warmUpPeers is how many peers are queried. With replication, most of their keys are the same.
	warmUpPeers = 3
	// maxHotKeyBytes keeps a reply within the size of a message. It holds the keys of about 15,000 sessions.
	maxHotKeyBytes = 900 << 10
)

var hotKeysMethod = cluster.Method[struct{}, []string]{Name: "record.hot-keys"}

// warmer exchanges the keys of the most used records with peers.
type warmer struct {
	records *record.Engine
	cluster *cluster.Cluster
	inSync  func() bool
	logger  *zap.Logger
}

func (s *services) warmer() warmer {
	return warmer{
		records: s.records, cluster: s.publisher.Cluster, logger: s.logger,
		inSync: func() bool { return s.publisher.InSync(s.now()) },
	}
}

func (w warmer) serveHotKeys(context.Context, struct{}) (keys []string, _ error) {
	const overhead = 2 // of a string in msgpack
	room := maxHotKeyBytes
	for _, key := range w.records.Hottest() {
		wire := key.Wire()
		room -= len(wire) + overhead
		if room < 0 {
			break
		}
		keys = append(keys, wire)
	}
	return keys, nil
}

// run fills the near cache with the records that the peers use. It gives up at any failure, since requests fill the
// cache too. It calls awaitLogouts first, so that the cache gets no session that has been logged out.
func (w warmer) run(ctx context.Context, awaitLogouts func()) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, warmUpTimeout)
	defer cancel()
	keys := w.hotKeysOfPeers(ctx)
	if len(keys) == 0 {
		return
	}
	w.awaitSync(ctx)
	awaitLogouts()
	err := w.records.Prefetch(ctx, keys)
	w.logger.Info("warmed up the near cache", zap.Int("keys", len(keys)), zap.Bool("complete", err == nil),
		zap.Stringer("took", time.Since(began).Round(time.Millisecond)))
}

// hotKeysOfPeers returns the distinct keys of a few random peers that are ready.
func (w warmer) hotKeysOfPeers(ctx context.Context) (keys []proto.Key) {
	ctx, cancel := context.WithTimeout(ctx, warmUpPeerTimeout)
	defer cancel()
	peers := cluster.Ready(w.cluster) // not this node, which is still joining
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	replies := make([][]string, min(len(peers), warmUpPeers))
	var calls sync.WaitGroup
	for i := range replies {
		calls.Go(func() { replies[i], _ = cluster.Call(ctx, w.cluster, peers[i], hotKeysMethod, struct{}{}) })
	}
	calls.Wait()
	seen := map[proto.Key]bool{}
	for _, wire := range slices.Concat(replies...) {
		if key, err := proto.ParseKey(wire); err == nil && !seen[key] {
			keys = append(keys, key)
			seen[key] = true
		}
	}
	return keys
}

// awaitSync waits briefly until the node is in sync. Earlier entries would be wasted, because each peer's first message
// raises the staleness barrier. If a peer is unresponsive, prefetching is still worthwhile, because the engine reads
// the entries again when that is over.
func (w warmer) awaitSync(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, warmUpPeerTimeout)
	defer cancel()
	for clock.Sleep(ctx, 10*time.Millisecond) == nil {
		if w.inSync() {
			return
		}
	}
}
