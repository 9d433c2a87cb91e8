package sqlite

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
)

// Locate implements store.FileConn. A file's identity changes when the machine reboots.
func (s *Store) Locate() (url, identity string, err error) {
	url = "sqlite:" + s.path
	if err := s.writer.file.check(); err != nil {
		return url, "", unavailable(err)
	}
	sum := sha256.Sum256([]byte(machine() + "/" + s.fileID))
	return url, hex.EncodeToString(sum[:8]), nil
}

// machine identifies the running kernel, which containers share even though their host names differ.
func machine() string {
	if id, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		return string(id)
	}
	name, _ := os.Hostname() // an empty name only makes copies harder to distinguish
	return name
}
