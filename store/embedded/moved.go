package embedded

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/types"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"

	"klatch/store/internal/remote"
)

// moved returns the new addresses of members whose nodes have moved. The membership cannot be updated without a leader,
// and no leader can be elected until the members find each other.
func (s *nodeStore) moved(ctx context.Context, m *member) map[uint64]string {
	current := map[string]string{s.peering.Node: s.peering.Address}
	for _, reply := range s.Network.States(ctx, remote.Resolve(ctx, s.peering.Seeds, s.peering.Address)) {
		current[reply.Node] = reply.Address
	}
	moved := map[uint64]string{}
	for _, p := range m.peers(nil) {
		if address := current[p.Name]; address != "" && address != p.Address {
			moved[p.ID] = address
		}
	}
	return moved
}

// readdress rewrites peer addresses in the database of the local member, which must be stopped. Once the members have
// reconnected, each one registers its own new address; see announce.
func readdress(dir string, moved map[uint64]string, logger *zap.Logger) error {
	data := backend.NewDefaultBackend(logger, recordsFile(memberDir(dir)))
	members := schema.NewMembershipBackend(logger, data)
	known, _ := members.MustReadMembersFromBackend()
	for id, address := range moved {
		if m := known[types.ID(id)]; m != nil {
			m.PeerURLs = []string{peerURL(address)}
			members.MustSaveMemberToBackend(m)
		}
	}
	if err := data.Close(); err != nil {
		return err
	}
	return skipAppliedChanges(memberDir(dir), logger)
}

// skipAppliedChanges records a Raft snapshot at the last membership change that a stopped member has applied.
//
// At each start, etcd 3.7 replays the log since the last snapshot. It skips the entries that the database contains,
// except that it takes the addresses of earlier moves from them. The member would then dial those forever.
func skipAppliedChanges(data string, logger *zap.Logger) error {
	found, err := readMember(data)
	if err != nil {
		return err
	}
	members := &raftpb.ConfState{Voters: ids(found.members, isVoter), Learners: ids(found.members, isLearner)}
	log, err := openLog(wal.Open, data, logger)
	if err != nil {
		return err
	}
	for _, change := range slices.Backward(log.changes) {
		if change.GetIndex() <= found.applied {
			err = log.SaveSnapshot(&walpb.Snapshot{Index: change.Index, Term: change.Term, ConfState: members})
			break
		}
	}
	return errors.Join(err, log.Close())
}

// announce registers this node's address if any member still lists a different one.
func (s *nodeStore) announce(ctx context.Context, m *member, client *clientv3.Client, replies map[string]state) {
	for _, reply := range replies {
		listed := find(reply.Peers, m.id())
		address := s.peering.Address
		if listed.ID == 0 || listed.Address == address || reply.Member == 0 {
			continue
		}
		if slices.Contains(remote.Addresses(reply.Peers), address) {
			address = alias(address)
			if listed.Address == address {
				continue // until the other member has moved
			}
		}
		ctx, cancel := context.WithTimeout(ctx, remote.StateTimeout)
		defer cancel()
		err := m.do(func() error {
			_, err := client.MemberUpdate(ctx, m.id(), []string{peerURL(address)})
			return err
		})
		if err != nil {
			s.logger.Info("cannot register the new address of this node yet", zap.Error(err))
		}
		return
	}
}

// announceThrough is announce for a member that has not caught up. It may need a snapshot, which the leader sends to
// the listed address, so it must update that address through the other voters.
func (s *nodeStore) announceThrough(ctx context.Context, m *member, voters []string, leader state) {
	listed := find(leader.Peers, m.id())
	if !leader.Leads() || len(voters) == 0 || listed.ID == 0 || listed.Address == s.peering.Address {
		return
	}
	client, err := s.Network.Connect(voters, remote.Quiet(s.logger))
	if err != nil {
		s.logger.Info("cannot register the new address of this node yet", zap.Error(err))
		return
	}
	defer client.Close()
	s.announce(ctx, m, client, map[string]state{leader.Address: leader})
}

// alias returns another spelling of an IP:port, with a leading zero in the port. etcd refuses a peer URL that is listed
// for another member, so members that have swapped addresses, as containers do, would wait for each other forever.
// Moving to the alias first frees the old address, and keeps the member reachable.
func alias(address string) string {
	port := strings.LastIndexByte(address, ':') + 1
	return address[:port] + "0" + address[port:]
}
