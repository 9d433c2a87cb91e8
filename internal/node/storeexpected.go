package node

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"

	"go.uber.org/zap"

	"klatch/internal/atomicfile"
	"klatch/internal/config"
	"klatch/store"
)

// expectedStore is the store that a cluster has used.
type expectedStore struct {
	id    string // without the file identity
	since int64  // when a node first used it, in Unix milliseconds
}

func (e expectedStore) String() string { return fmt.Sprintf("%s %d", e.id, e.since) }

// parseExpectedStore is the inverse of String. It returns the zero value for malformed input.
func parseExpectedStore(text string) (e expectedStore) {
	if _, err := fmt.Sscanf(text, "%s %d", &e.id, &e.since); err != nil {
		return expectedStore{}
	}
	return e
}

// fileStore reports whether the store is a SQLite file.
func fileStore(c *config.Config) bool { return strings.HasPrefix(c.Store, "sqlite:") }

// expectedStoreFile returns the path of the file that persists the expected store across restarts, or "" if the
// node has no directory. Its name shares no prefix with the store file, so "mv klatch.db*" leaves it in place.
func expectedStoreFile(c *config.Config) string {
	dir, local := c.StoreDir()
	name := store.Redact(c.Store)
	switch {
	case local && dir == "", !local && (c.SecretFile != "" || c.SecretPath() == ""):
		return ""
	case !local:
		dir = config.DefaultDir
	case fileStore(c):
		name = filepath.Base(strings.TrimPrefix(name, "sqlite:")) // the directory may be moved
	default:
		name = ""
	}
	return filepath.Join(dir, fmt.Sprintf("known-store-%08x", crc32.ChecksumIEEE([]byte(name))))
}

// readExpectedStore returns the store previously used with this configuration, or the zero value.
func readExpectedStore(c *config.Config) expectedStore {
	text, _ := os.ReadFile(expectedStoreFile(c)) // a missing file means a new node
	return parseExpectedStore(string(text))
}

// rememberStore records found as the expected store.
func (n *Node) rememberStore(found storeIdentity) {
	if n.storeWatch.lost.expected.id != found.bare() {
		n.expectStore(expectedStore{found.bare(), now().UnixMilli()})
	}
}

func (n *Node) expectStore(e expectedStore) {
	n.storeWatch.lost.expected = e
	path := expectedStoreFile(n.config)
	if path == "" || readExpectedStore(n.config).id == e.id {
		return
	}
	if err := atomicfile.WriteFile(path, []byte(e.String()+"\n"), 0o600); err != nil {
		n.logger.Warn("cannot record the ID of the store; "+
			"after a restart, this node cannot detect whether it was emptied", zap.Error(err))
	}
}
