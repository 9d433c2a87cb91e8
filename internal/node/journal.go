package node

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/sessiondb/journal"
)

// A node that has just started has seen no logout. After a rollback of the store, it would serve the sessions that have
// come back until its peers have ended each again, which can take minutes. So it starts with a peer's journal.

const (
	// journalTimeout limits the wait for a journal.
	journalTimeout = 3 * time.Second
	// journalPeers is how many peers a node asks at once, since one may hang.
	journalPeers = 2
)

// The method is private, because the gossip keys alone must not be able to end a session.
var journalMethod = cluster.Method[struct{}, journal.Copy]{Name: "session.journal", Private: true}

func (s *services) serveJournal(context.Context, struct{}) (journal.Copy, error) {
	return s.sessions.Sessions.Logouts.Copy(cluster.MaxPrivateBytes - 1<<20), nil
}

// copyJournal adds the logouts that a ready peer remembers, if there is one.
func (s *services) copyJournal(ctx context.Context) {
	peers := cluster.Ready(s.publisher.Cluster)
	rand.Shuffle(len(peers), func(i, j int) { peers[i], peers[j] = peers[j], peers[i] })
	ctx, cancel := context.WithTimeout(ctx, journalTimeout)
	defer cancel()
	var calls sync.WaitGroup
	var first sync.Once
	for _, peer := range peers[:min(len(peers), journalPeers)] {
		calls.Go(func() {
			copied, err := cluster.Call(ctx, s.publisher.Cluster, peer, journalMethod, struct{}{})
			if err == nil {
				first.Do(func() { s.sessions.Sessions.Logouts.Prepend(copied) })
				cancel()
			} else if !errors.Is(ctx.Err(), context.Canceled) {
				s.logger.Info("could not copy the recent logouts of a peer", zap.Error(err))
			}
		})
	}
	calls.Wait()
}
