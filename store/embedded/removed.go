package embedded

import (
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"
)

// removedName is the file in the data of a member that the store has removed. It contains the node's name and address.
// Such data never serves again. It stays in place until the node has reached the live store, because it is all that
// klatch store recover has if the disks of the remaining voters are lost.
const removedName = "removed"

// markRemoved notes that the store has removed the member of this node. If the note is lost in a crash, the member
// finds no quorum at its next start, and the other nodes notify it again.
func (s *Store) markRemoved() error {
	s.discardData()
	s.logger.Info("the store has removed the member of this node; its data stays until the node joins again",
		zap.String("dir", memberDir(s.dir)))
	return os.WriteFile(filepath.Join(memberDir(s.dir), removedName), []byte(s.peering.Node+"\n"+s.peering.Address), 0o600)
}

// readRemoved returns the name and address that a removed member had. ok is false if data is not marked as removed.
func readRemoved(data string) (name, address string, ok bool) {
	text, err := os.ReadFile(filepath.Join(data, removedName))
	if err != nil {
		return "", "", false
	}
	return strings.Cut(string(text), "\n")
}

// hasSeat reports whether the directory has the data of a member that is not known to be removed.
func hasSeat(dir string) bool {
	_, _, removed := readRemoved(memberDir(dir))
	return hasMember(dir) && !removed
}

// removedFrom reports whether the state of another node shows that the store has removed m. etcd finds that out only
// from a member that m knows, and all of them may have been replaced while this node was down.
func (m *member) removedFrom(other state) bool {
	server := m.etcd.Server
	return other.Member != 0 && other.Cluster == uint64(server.Cluster().ID()) &&
		other.Applied >= server.CommittedIndex() && find(other.Peers, uint64(server.MemberID())).ID == 0
}

// recallPeers lets a node that starts with removed data look for the members that it knew last, and name them while it
// waits.
func (s *Store) recallPeers() {
	if _, _, removed := readRemoved(memberDir(s.dir)); removed && s.listener != nil {
		if found, err := readMember(memberDir(s.dir)); err == nil { // else the seeds and the notes remain
			s.SetPeers(found.peers(s.peering.Node))
		}
	}
}
