package sqlite

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
)

// Locate implements store.FileConn. After a restart of the machine, the same file has another identity.
func (s *Store) Locate() (url, itself string, err error) {
	url = "sqlite:" + s.path
	if err := s.writer.file.check(); err != nil {
		return url, "", unavailable(err)
	}
	sum := sha256.Sum256([]byte(machine() + "/" + s.fileID))
	return url, hex.EncodeToString(sum[:8]), nil
}

// machine identifies the kernel that runs this program. All containers of a machine have different host names, but the same
// kernel.
func machine() string {
	if id, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		return string(id)
	}
	name, _ := os.Hostname() // an empty name only makes it harder to tell two copies apart
	return name
}
