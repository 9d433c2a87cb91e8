//go:build e2e

package e2e

import "golang.org/x/sys/unix"

// limitFiles sets the open file limit of a running process.
func limitFiles(pid, count int) error {
	return unix.Prlimit(pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(count), Max: uint64(count)}, nil)
}
