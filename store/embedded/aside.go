package embedded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"klatch/store/internal/remote"
)

// oldDir returns where the data is that the node with this directory has moved aside last.
func oldDir(dir string) string { return memberDir(dir) + ".old" }

// moveAside renames the member directory data to oldDir(dir). What was there gets the time as a suffix. Such an earlier
// copy is deleted only if another copy is of the same store, readable and at least as new. So the best copy of each
// store stays, and their number grows only when an operator creates or recovers a store.
func moveAside(dir, data string) error {
	old := oldDir(dir)
	err := os.Rename(old, old+"-"+time.Now().UTC().Format("20060102T150405.000000000"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := os.Rename(data, old); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var copies []oldCopy // the oldest first
	for _, entry := range entries {
		if path := filepath.Join(dir, entry.Name()); strings.HasPrefix(entry.Name(), filepath.Base(old)+"-2") {
			if c, ok := readCopy(path); ok {
				copies = append(copies, c)
			}
		}
	}
	if len(copies) == 0 {
		return nil
	}
	if c, ok := readCopy(old); ok {
		copies = append(copies, c)
	}
	for _, path := range superseded(copies) {
		if path != old {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

// oldCopy is member data that was moved aside.
type oldCopy struct {
	path     string
	cluster  uint64 // etcd's cluster ID; 0 if the WAL is unreadable
	revision int64  // 0 if the database is unreadable
	intact   bool
}

// readCopy reports false if the machine fails to read the copy, which may then be the best one.
func readCopy(path string) (oldCopy, bool) {
	found, _, err := inspect(path)
	identity, _ := readIdentity(path) // inspect has reported the error
	return oldCopy{path, identity.GetClusterID(), found.revision, err == nil}, err == nil || errors.Is(err, errCorrupt)
}

// superseded returns the paths of the copies that another one makes redundant. Of equal copies, the last one stays.
func superseded(copies []oldCopy) (paths []string) {
	for i, c := range copies {
		for j, other := range copies {
			same := c.cluster == other.cluster &&
				(c.revision == 0 || c.revision/remote.RecoveryStep == other.revision/remote.RecoveryStep)
			covers := other.revision >= c.revision && (other.intact || !c.intact)
			equal := other.revision == c.revision && other.intact == c.intact
			if same && covers && (!equal || j > i) {
				paths = append(paths, c.path)
				break
			}
		}
	}
	return paths
}
