package embedded

import (
	"context"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/internal/telemetry/health"
	"klatch/store/internal/remote"
)

const (
	pollInterval = 250 * time.Millisecond
	// aloneTimeout is how long a node that starts with data waits for the first response from another node.
	aloneTimeout = 10 * time.Second
	// othersTimeout is how long it waits for the remaining nodes after the first response from the same store.
	othersTimeout = time.Second
)

// awaitOthers blocks until this node may use its existing data. If another node has a newer store, it moves the data
// aside.
//
// After a permanent loss of quorum, an operator can recover the store from a single node; see [Recovery]. A lost voter
// may later return with its old data. As a majority of one it would accept writes and cause a split brain, so a node
// polls the others first. If none responds, it proceeds alone: one machine must work while the other is down.
//
// awaitOthers returns errCorrupt if another node can prove that the data was rolled back.
func (s *nodeStore) awaitOthers(ctx context.Context, found saved, log *raftLog) error {
	end := remote.Log{Term: log.term, Index: log.last, Committed: max(found.applied, log.state.GetCommit())}
	end.Waiting = true
	s.progress.setData(localData{saved: log.member, revision: found.revision, log: end})
	defer s.progress.stopWaiting()
	known := found.peers(s.peering.Node)
	if len(s.KnownPeers()) == 0 {
		s.SetPeers(known)
	}
	for begun, limit := time.Now(), aloneTimeout; ctx.Err() == nil; _ = clock.Sleep(ctx, pollInterval) {
		others := remote.Resolve(ctx, append(s.Others(known), s.peering.Seeds...), s.peering.Address)
		replies := s.Network.States(ctx, others)
		if newer := s.findNewer(replies); newer != "" {
			return s.dropMember(newer)
		}
		if original := s.findOriginal(find(found.members, log.member), replies); original != "" {
			return s.dropMember(original)
		}
		if err := findRollback(found, log, replies); err != nil {
			return err
		}
		if time.Since(begun) < aloneTimeout && shouldAbstain(found, log, replies) {
			continue
		}
		same, serving := s.findSame(replies)
		if serving || len(replies) == len(others) {
			return nil
		}
		if same {
			limit = min(limit, time.Since(begun)+othersTimeout)
		}
		if time.Since(begun) >= limit {
			s.alone = !same
			return nil
		}
		s.reportWaiting()
	}
	return nil
}

// findNewer returns a message naming a node with a newer store, or "" if there is none.
func (s *nodeStore) findNewer(replies map[string]state) string {
	own := s.state()
	for address, other := range replies {
		if own.Revision > 0 && other.NewerThan(own) {
			return fmt.Sprintf("%s at %s has a newer store, from klatch store recover", other.Node, address)
		}
	}
	return ""
}

// findOriginal returns a message naming the node that this node's data was cloned from, or "". An operator may copy the
// whole directory to another machine. Both nodes would then act as the same voter, and acknowledged writes could be
// lost.
func (s *nodeStore) findOriginal(self peer, replies map[string]state) string {
	if self.ID == 0 {
		return ""
	}
	own := s.peering.Node
	for address, other := range replies {
		if other.Saved != self.ID || other.Node == own {
			continue
		}
		// If neither is serving yet, the node named in the data wins.
		if other.Member != 0 || own != self.Name && (other.Node == self.Name || other.Node < own) {
			return fmt.Sprintf("it is a copy of the data of %s at %s; copy only the file secret to another machine",
				other.Node, address)
		}
	}
	return ""
}

// findSame reports whether another node has data of the same store, and whether any such node is serving.
func (s *nodeStore) findSame(replies map[string]state) (same, serving bool) {
	own := s.state()
	for _, other := range replies {
		if other.Node != own.Node && other.Revision > 0 && !own.NewerThan(other) && !other.NewerThan(own) {
			same = true
			serving = serving || other.Member != 0
		}
	}
	return same, serving
}

// reportAlone maintains health.StoreUnconfirmed, which warns that this node may be serving stale data.
func (s *nodeStore) reportAlone(replies map[string]state) {
	if same, _ := s.findSame(replies); same {
		s.alone = false
	}
	text := ""
	if s.alone {
		text = "no other node with data has responded since this node started, so its data may be stale. " +
			"If another machine was recovered, stop this node until the two can reach each other"
	}
	s.peering.Problems.Set(health.StoreUnconfirmed, text)
}
