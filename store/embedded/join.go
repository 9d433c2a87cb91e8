package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/storage/wal"

	"klatch/store/internal/remote"
)

// join adds this node as a learner and waits until it has caught up. It returns nil if the store has enough members.
func (s *nodeStore) join(ctx context.Context, client *clientv3.Client) (joined *member, err error) {
	err = exclusively(ctx, client, func(ctx context.Context) error {
		if err := s.removeOldSelf(ctx, client); err != nil {
			return err
		}
		if _, vacant := s.find(ctx); !vacant {
			return nil // another node has joined in the meantime
		}
		if isRemoved(s.dir) {
			if err := s.dropMember("the store has removed its member"); err != nil {
				return err
			}
		}
		adding, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		added, err := client.MemberAddAsLearner(adding, []string{peerURL(s.peering.Address)})
		if err != nil {
			return fmt.Errorf("add this node: %w", err)
		}
		if err := os.RemoveAll(memberDir(s.dir)); err != nil { // leftovers of an interrupted start
			return err
		}
		var names []string
		for _, m := range added.Members {
			name := m.Name
			if m.ID == added.Member.ID {
				name = s.peering.Node
			} else if name == "" || name == s.peering.Node {
				name = fmt.Sprint(m.ID) // only the local name has to be correct
			}
			names = append(names, name+"="+m.PeerURLs[0])
		}
		if joined, err = s.startMember(strings.Join(names, ","), "", embed.ClusterStateFlagExisting); err != nil {
			return err
		}
		// The next node to join may fetch the membership from this one, but a long transfer must not block departures.
		ctx, cancel = context.WithTimeout(ctx, changeTimeout/2)
		defer cancel()
		_ = joined.await(ctx, func() {}) // catchUp keeps waiting
		return nil
	})
	if err == nil && joined != nil {
		err = s.catchUp(ctx, joined)
	}
	if err != nil && joined != nil {
		joined.close()
		s.listener.Unserve()
		return nil, err
	}
	return joined, err
}

// catchUp waits until a new member has replicated the data. Meanwhile the node acts as a client of the current voters.
func (s *nodeStore) catchUp(ctx context.Context, m *member) error {
	s.progress.catchUp(m.id())
	defer s.progress.catchUp(0)
	for {
		attempt, cancel := context.WithTimeout(ctx, s.FindInterval()+checkInterval/2)
		err := m.await(attempt, func() {})
		cancel()
		if err == nil || errors.Is(err, errMemberFailed) || ctx.Err() != nil {
			return err
		}
		voters, newest := s.Find(ctx)
		if m.removedFrom(newest) {
			return errors.New("the store has removed the new member before it had the data")
		}
		if len(voters) > 0 {
			s.Learn(newest.Peers)
			if err := s.Connect(voters); err != nil {
				return err
			}
		}
	}
}

// removeOldSelf removes the stale member left over from before this node lost its directory.
func (s *nodeStore) removeOldSelf(ctx context.Context, client *clientv3.Client) error {
	listed, err := client.MemberList(ctx)
	if err != nil {
		return err
	}
	for _, m := range listed.Members {
		address := addressOf(m.PeerURLs)
		if address != s.peering.Address {
			if m.Name != s.peering.Node || s.Network.States(ctx, []string{address})[address].Member == m.ID {
				continue // another node
			}
		}
		if err := apply(ctx, client, step{remove: m.ID}); err != nil {
			return fmt.Errorf("remove this node's stale member: %w", err)
		}
	}
	return nil
}

func memberDir(dir string) string { return filepath.Join(dir, remote.MemberName) }

// hasMember reports whether dir contains member data. It checks for the WAL, which a first start creates last.
func hasMember(dir string) bool { return hasData(memberDir(dir)) }

func hasData(memberDir string) bool { return wal.Exist(walDir(memberDir)) }
