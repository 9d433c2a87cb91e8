package embedded

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
)

const (
	// digestPath is where a member serves the digest of its records at the revision in the query.
	digestPath = "/klatch/digest"
	// digestBatch is how many revisions a digest reads at a time.
	digestBatch = 1000
	// digestTimeout is how long a peer may take to compute a digest, on top of three times the local duration.
	digestTimeout = 2 * time.Second
	// compareInterval is the interval between consistency checks on a running member. Each check reads all records.
	compareInterval = 6 * time.Hour
	// recompareInterval is the delay before an inconclusive check is retried.
	recompareInterval = time.Minute
)

// digest is the checksum of a member's records at some revision.
type digest struct {
	Sum      uint64
	Revision int64 // the member's current revision
}

// digest returns the digest at a revision. Unlike etcd's HashKV, it does not block writes while it reads, and members
// that have compacted to different revisions get the same result.
func (m *member) digest(ctx context.Context, revision int64) (digest, error) {
	if _, err := m.client.Get(ctx, "a"); err != nil { // catch up with the leader
		return digest{}, err
	}
	return guard(m, func() (digest, error) {
		current := m.etcd.Server.KV().Rev()
		tx := m.etcd.Server.Backend().ConcurrentReadTx()
		tx.RLock()
		defer tx.RUnlock()
		compacted, _ := mvcc.UnsafeReadScheduledCompact(tx)
		if compacted > revision {
			return digest{}, mvcc.ErrCompacted
		}
		records := newHistory(compacted)
		end := mvcc.RevToBytes(mvcc.Revision{Main: min(revision, current) + 1}, mvcc.NewRevBytes())
		for from := []byte{0}; ctx.Err() == nil; {
			keys, values := nextRevisions(tx, from, end)
			if len(keys) == 0 {
				return digest{records.digest(), current}, nil
			}
			for i, key := range keys {
				if i > 0 && bytes.Compare(key, from) < 0 { // present in both the file and the write buffer
					continue
				}
				if err := records.add(key, values[i]); err != nil {
					return digest{}, corrupt(err)
				}
				from = append(append(from[:0], key...), 0)
			}
		}
		return digest{}, ctx.Err()
	})
}

// nextRevisions returns the first entries of a range of revisions, without a gap. The newest ones may appear twice.
//
// etcd counts its write buffer, which has the newest entries, toward the limit of a range before it reads the file. So
// one range with a limit can skip entries. ForceCommit does not help: readers keep a cached copy of the old buffer.
func nextRevisions(tx backend.UnsafeReader, from, end []byte) (keys, values [][]byte) {
	// With a limit of 1, the result is the first buffered entry, or the first entry in the file if none is buffered.
	if buffered, _ := tx.UnsafeRange(schema.Key, from, end, 1); len(buffered) > 0 {
		keys, values = tx.UnsafeRange(schema.Key, from, buffered[0], digestBatch)
		if len(keys) > 0 {
			return keys, values
		}
	}
	return tx.UnsafeRange(schema.Key, from, end, digestBatch)
}

// peerHandler adds digestPath to etcd's peer handler.
func (m *member) peerHandler(peers http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == digestPath {
			m.serveDigest(w, r)
		} else {
			peers.ServeHTTP(w, r)
		}
	})
}

// serveDigest responds with the digest at the revision in the query.
func (m *member) serveDigest(w http.ResponseWriter, r *http.Request) {
	var result digest
	revision, err := strconv.ParseInt(r.URL.Query().Get("revision"), 10, 64)
	if err == nil {
		result, err = m.digest(r.Context(), revision)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(result) // fails only if the peer has disconnected
}

// comparison is the result of comparing the records of a member with those of the others.
type comparison int

const (
	uncompared comparison = iota // no other member has replied
	agreed                       // another member has the same records
	disputed                     // the members differ, and no two of them agree
	outvoted                     // the local records are corrupt
)

// compare compares the records of m with those of the other members. If they are corrupt, it calls setCorrupt.
func (s *nodeStore) compare(ctx context.Context, m *member) comparison {
	others := s.Others(m.peers(nil))
	if len(others) == 0 {
		return uncompared
	}
	began := time.Now()
	revision := m.revision(0)
	own, err := m.digest(ctx, revision)
	if errors.Is(err, errCorrupt) {
		s.setCorrupt(err)
		return outvoted
	} else if err != nil {
		return uncompared
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	ctx, cancel := context.WithTimeout(ctx, digestTimeout+3*time.Since(began))
	defer cancel()
	replies := make(chan *digest, len(others))
	for _, address := range others {
		requests.Go(func() {
			reply := new(digest)
			if s.Network.Get(ctx, address, fmt.Sprintf("%s?revision=%d", digestPath, revision), reply) != nil {
				reply = nil
			}
			replies <- reply
		})
	}
	result := uncompared
	sums := map[uint64]bool{}
	for range others {
		reply := <-replies
		if reply == nil {
			continue
		}
		// After a linearizable read, a member that still lacks a revision of another one has skipped log entries.
		if _, err := m.client.Get(ctx, "a"); err != nil {
			break
		}
		if reply.Sum == own.Sum && m.revision(reply.Revision) >= reply.Revision {
			return agreed
		}
		if sums[reply.Sum] {
			s.setCorrupt(corrupt(fmt.Errorf("its records at revision %d differ from those of two other members",
				revision)))
			return outvoted
		}
		result = disputed
		sums[reply.Sum] = true
	}
	return result
}

// compareAtStart runs compare before the member starts serving. It gives a third member time to break a tie.
func (s *nodeStore) compareAtStart(ctx context.Context, m *member) comparison {
	for began := time.Now(); ; {
		result := s.compare(ctx, m)
		if result != disputed || len(m.peers(nil)) < 3 || time.Since(began) > aloneTimeout ||
			clock.Sleep(ctx, checkInterval) != nil {
			return result
		}
	}
}

// comparePeriodically repeats the comparison until ctx is done or m turns out to be corrupt. last is the previous
// result.
func (s *nodeStore) comparePeriodically(ctx context.Context, m *member, last comparison) {
	for ; last != outvoted; last = s.compare(ctx, m) {
		interval := recompareInterval
		switch {
		case s.progress.get().fitness >= failed:
			return
		case last == agreed:
			interval = compareInterval
			s.peering.Problems.Set(health.MemberFailed, "")
		case last == disputed:
			s.peering.Problems.Set(health.MemberFailed, "the records on this node differ from those on another one, "+
				"so one of the two is corrupt: start a third node that holds data, so that the majority can replace it")
		}
		if clock.Sleep(ctx, interval) != nil {
			return
		}
	}
}
