//go:build unix

package secret

import (
	"io/fs"
	"os"
	"syscall"
)

// exposed reports whether users other than the owner can read or change a file. The group may read a file that root
// owns: packages, systemd and Kubernetes use this to give a secret to a service that runs as another user.
func exposed(info fs.FileInfo) bool {
	others := info.Mode().Perm() & 0o077
	if stat, ok := info.Sys().(*syscall.Stat_t); ok && stat.Uid == 0 && os.Geteuid() != 0 {
		others &^= 0o040
	}
	return others != 0
}
