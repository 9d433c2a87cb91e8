package embedded

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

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
		"(docs/how-to/backup.md#a-restore-drill). To replace the original instead, stop it for good, and delete %s",
		store.ErrInvalid, dir, original, filepath.Join(dir, copiedName))
}

// detectCopy marks the directory and returns an error if this node is at a new address, and its original still runs.
// It must precede gossip and any use of the store. That includes corrupt data, with which a node acts as a client.
func (s *nodeStore) detectCopy(ctx context.Context) error {
	data := memberDir(s.dir)
	if !exists(data) {
		return nil
	}
	ctx = context.WithoutCancel(ctx) // an interrupted search would let a copy pass
	id, _ := readID(data)            // 0 if the WAL is unreadable
	twin, ok := s.findTwin(ctx, id)
	if !ok || s.joinsAsNewNode(ctx, twin) {
		return nil
	}
	found, err := readMember(data)
	if err != nil && !errors.Is(err, errCorrupt) { // for example, the twin runs on this very directory
		return fmt.Errorf("%s at %s may be using %s: %w", twin.Node, twin.Address, s.dir, err)
	}
	if find(found.members, id).Address == s.peering.Address {
		return nil // this node is the original
	}
	original := twin.Node + " at " + twin.Address
	text := original + "\n" + strings.Join(s.trusted(), "\n") + "\n"
	err = atomicfile.WriteFile(filepath.Join(s.dir, copiedName), []byte(text), 0o600)
	return errors.Join(copyError(s.dir, original), err)
}

// findTwin looks for another running node that has the member id, or this node's name. The name identifies an original
// that has not read its data yet, or that has rejoined as a new member since the copy was made.
func (s *nodeStore) findTwin(ctx context.Context, id uint64) (twin state, ok bool) {
	isTwin := func(p peer) bool {
		sameMember := id != 0 && p.ID == id
		return p.Address != s.peering.Address && (sameMember || p.Name == s.peering.Node)
	}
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
			if isTwin(peer{ID: reply.Saved, Name: reply.Node, Address: reply.Address}) {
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
