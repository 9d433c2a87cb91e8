package disk

import (
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// prefetchBytes is the size of one read. It is Linux's default readahead window, to which larger requests may be cut.
const prefetchBytes = 128 << 10

// Prefetch loads part of a memory-mapped file, so that reading it causes no page faults. It uses large reads even if
// the mapping is advised as random. It is only a hint: it ignores errors, and before Linux 5.14 it does not wait.
func Prefetch(mapped []byte) {
	for part := range slices.Chunk(mapped, prefetchBytes) {
		address := uintptr(unsafe.Pointer(&part[0]))
		offset := address % uintptr(os.Getpagesize())
		for _, advice := range [...]uintptr{unix.MADV_WILLNEED, unix.MADV_POPULATE_READ} {
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, address-offset, offset+uintptr(len(part)), advice)
		}
	}
}
