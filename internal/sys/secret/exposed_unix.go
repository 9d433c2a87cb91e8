//go:build unix

package secret

import (
	"io/fs"
	"os"
	"syscall"
)

// exposed reports whether anyone but the owner can read or modify a file. A root-owned file may be group-readable,
// which is how packages, systemd and Kubernetes pass a secret to an unprivileged service.
func exposed(info fs.FileInfo) bool {
	others := info.Mode().Perm() & 0o077
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid == 0 && os.Geteuid() != 0 {
		others &^= 0o040
	}
	return others != 0
}
