package embedded

import (
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"
)

// removedName is the marker file in the data of a removed member. It contains the node's name and address. Such data is
// never served again. It is kept until the node reaches the live store, because it is all that klatch store recover has
// to work with if the remaining voters lose their disks.
const removedName = "removed"

// markRemoved records that the local member was removed from the store. If a crash loses the marker, the member finds
// no quorum at its next start, and the other nodes notify it again.
func (s *nodeStore) markRemoved() error {
	s.progress.setData(localData{})
	s.logger.Info("the store has removed the member of this node; its data stays until the node joins again",
		zap.String("dir", memberDir(s.dir)))
	return os.WriteFile(filepath.Join(memberDir(s.dir), removedName), []byte(s.peering.Node+"\n"+s.peering.Address),
		0o600)
}

// readRemoved returns the name and address that a removed member had. ok is false if data is not marked as removed.
func readRemoved(data string) (name, address string, ok bool) {
	text, err := os.ReadFile(filepath.Join(data, removedName))
	if err != nil {
		return "", "", false
	}
	return strings.Cut(string(text), "\n")
}

// hasCurrentMember reports whether the directory has the data of a member that is not known to be removed.
func hasCurrentMember(dir string) bool {
	return !isRemoved(dir) && hasMember(dir)
}

// isRemoved reports whether the directory has the data of a removed member.
func isRemoved(dir string) bool {
	_, _, removed := readRemoved(memberDir(dir))
	return removed
}

// removedFrom reports whether another node's state shows that m was removed. etcd learns of a removal only from a
// member that m knows, and all of those may have been replaced while this node was down.
func (m *member) removedFrom(other state) bool {
	server := m.etcd.Server
	return other.Member != 0 && other.Cluster == uint64(server.Cluster().ID()) &&
		other.Applied >= server.CommittedIndex() && find(other.Peers, m.id()).ID == 0
}

// recallPeers loads the last known membership from the data of a removed member, so that the node can contact those
// peers and name them while it waits.
func (s *nodeStore) recallPeers() {
	if isRemoved(s.dir) && s.listener != nil {
		// If the data is unreadable, the node still has the seeds and the saved addresses.
		if found, err := readMember(memberDir(s.dir)); err == nil {
			s.SetPeers(found.peers(s.peering.Node))
		}
	}
}
