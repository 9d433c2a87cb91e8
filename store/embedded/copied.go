package embedded

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"klatch/internal/platform/atomicfile"
	"klatch/internal/secret"
	"klatch/store"
	"klatch/store/internal/remote"
)

// For a restore drill, an operator starts a node on a copy of a production volume. The copy has production's secret and
// addresses, so it looks like a node that has moved, except that its original still runs. It must not start: it would
// write to production, and replace its original in the store as soon as that restarts.

// copiedName is the marker file in a directory that has been recognized as a copy. Its first line names the original.
// The other lines are the fingerprints of the secrets that the copy had.
const copiedName = "copied"

// originalTimeout is how long a node waits for its original at an address that other members report.
const originalTimeout = 3 * time.Second

// checkCopyMarker returns an error if dir is marked as a copy, and one of the secrets could still reach its original.
func checkCopyMarker(dir string, secrets []secret.Secret) error {
	text, err := os.ReadFile(filepath.Join(dir, copiedName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	original, fingerprints, _ := strings.Cut(string(text), "\n")
	for _, own := range secret.Fingerprints(secrets) {
		if strings.Contains(fingerprints, own) {
			return copyError(dir, original)
		}
	}
	return nil
}

func copyError(dir, original string) error {
	return fmt.Errorf("%w: %s is a copy of the data of %s, which was still running, so it stays out of that cluster. "+
		"To run the copies as a separate cluster, give them a new cluster secret "+
		"(docs/operations/backup.md#a-restore-drill). To replace the original instead, stop it for good, and delete %s",
		store.ErrInvalid, dir, original, filepath.Join(dir, copiedName))
}

// detectCopy marks the directory and returns an error if this node is at a new address, and its original still runs.
// It must precede gossip and any use of the store. That includes corrupt data, with which a node acts as a client.
func (s *nodeStore) detectCopy(ctx context.Context) error {
	data := memberDir(s.dir)
	if !exists(data) {
		return nil
	}
	ctx = context.WithoutCancel(ctx)  // an interrupted search would let a copy pass
	identity, _ := readIdentity(data) // nil if the WAL is unreadable
	id := identity.GetNodeID()
	suspect := func(other state) bool {
		otherStore := other.Member != 0 && other.Cluster != identity.GetClusterID()
		return otherStore || hasDataOf(other, id) || other.Node == s.peering.Node
	}
	if _, ok := s.findTwin(ctx, id, s.peering.Node, suspect); !ok {
		return nil // the usual case, which must not wait for a scan of the database
	}
	found, err := readMember(data)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil // the previous process still runs on this very directory, and resume waits for it
	} else if err != nil && !errors.Is(err, errCorrupt) {
		return err
	}
	savedName, savedAddress, _ := found.owner(data, id)
	if savedAddress == s.peering.Address {
		return nil // this node is the original
	}
	if savedName == salvagedName {
		savedName = ""
	}
	// Ask again: readMember may have waited for the previous process on this directory to exit.
	name := cmp.Or(savedName, s.peering.Node)
	twin, ok := s.findTwin(ctx, id, name, func(other state) bool { return s.isOriginal(other, found, id, name) })
	if !ok || (hasDataOf(twin, id) && s.joinsAsNewNode(ctx, twin)) {
		return nil
	}
	original := twin.Node + " at " + twin.Address
	if savedName == "" && !hasDataOf(twin, id) {
		return copyError(s.dir, original) // no marker, because the only evidence is --name, which may be a mistake
	}
	text := original + "\n" + strings.Join(s.trusted(), "\n") + "\n"
	err = atomicfile.WriteFile(filepath.Join(s.dir, copiedName), []byte(text), 0o600)
	return errors.Join(copyError(s.dir, original), err)
}

// hasDataOf reports whether the member id wrote the data of the other node.
func hasDataOf(other state, id uint64) bool { return id != 0 && other.Saved == id }

// isOriginal reports whether found, the data of the member with this id and name, was copied from the other node.
func (s *nodeStore) isOriginal(other state, found saved, id uint64, name string) bool {
	own := state{Revision: found.revision}
	switch {
	case other.Leaving && other.Member == 0:
		return false // it may have just released this very directory
	case hasDataOf(other, id):
		return true
	case other.Node != name:
		return false
	case other.Member != 0 && own.NewerThan(other):
		return true // klatch store recover has given the copy a new ID
	case id != 0 && find(found.members, other.Saved).ID != 0:
		return false // a fellow member: etcd saves the name of each start, even a mistaken one
	default:
		// The original has not read its data yet, or has rejoined as a new member since the copy was made.
		return name == s.peering.Node
	}
}

// findTwin returns another running node that matches. It asks the saved addresses, and then those that the members
// report for this id or name.
func (s *nodeStore) findTwin(ctx context.Context, id uint64, name string, matches func(state) bool) (state, bool) {
	isTwin := func(p peer) bool { return p.Address != s.peering.Address && (p.ID == id || p.Name == name) }
	addresses := remote.ReadMembers(s.dir)
	if len(addresses) == 0 {
		found, _ := readMember(memberDir(s.dir)) // slow; resume reports the error
		addresses = remote.Addresses(found.members)
	}
	// The second round follows the members' reports, in case the original is slow or has moved.
	mayRun := func(p peer) bool { return isActive(p) || !slices.Contains(addresses, p.Address) }
	for _, timeout := range []time.Duration{remote.StateTimeout, originalTimeout} {
		var reported []string
		for _, reply := range s.Network.StatesWithin(ctx, timeout, addresses) {
			if reply.Address != s.peering.Address && matches(reply) {
				return reply, true
			}
			if reply.Member != 0 {
				reported = append(reported, remote.Addresses(reply.Peers, isTwin, mayRun)...)
			}
		}
		addresses = reported
	}
	return state{}, false
}

// joinsAsNewNode reports whether this node has a name of its own, and a seed in the cluster of twin. The operator is
// then adding a node, and has copied more than the secret; see findOriginal.
func (s *nodeStore) joinsAsNewNode(ctx context.Context, twin state) bool {
	if twin.Node == s.peering.Node {
		return false
	}
	members := append(remote.Addresses(twin.Peers), twin.Address)
	seeds := remote.Resolve(ctx, s.peering.Seeds, s.peering.Address)
	return slices.ContainsFunc(seeds, func(seed string) bool { return slices.Contains(members, seed) })
}

// checkCommandDir returns an error if a command has reached a cluster through a copy that no node has marked yet. A
// serving member locks its database, so if the one in this directory is unlocked, the member runs on another.
func (s *nodeStore) checkCommandDir(ctx context.Context) error {
	data := memberDir(s.dir)
	if !isUnlocked(data) {
		return nil
	}
	id, _ := readID(data) // 0 if the WAL is unreadable
	for _, other := range s.Network.States(ctx, remote.Addresses(s.KnownPeers(), hasID(id))) {
		if other.Member == id && isUnlocked(data) { // a node may have started here in the meantime
			return fmt.Errorf("%w: %s is a copy of the data of %s at %s, so this command would use the live store of "+
				"that node. To use the copy, follow docs/operations/backup.md#a-restore-drill. To use the live store, "+
				"name a directory that has only the files %s and %s",
				store.ErrInvalid, s.dir, other.Node, other.Address, secret.FileName, remote.MembersFile)
		}
	}
	return nil
}

// isUnlocked reports whether data has a readable database that no member has open. It does not wait.
func isUnlocked(data string) bool {
	path := recordsFile(data)
	err := parseSafely(path, func() error {
		db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: time.Nanosecond})
		if err != nil {
			return err
		}
		return db.Close()
	})
	return err == nil
}
