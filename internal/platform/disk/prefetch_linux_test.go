package disk

import (
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

func TestPrefetchLoadsUnalignedRange(t *testing.T) {
	const size = 5 * prefetchBytes
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Truncate(size); err != nil { // none of its pages are cached
		t.Fatal(err)
	}
	mapped, err := unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(mapped) }()
	if err := unix.Madvise(mapped, unix.MADV_RANDOM); err != nil {
		t.Fatal(err)
	}
	Prefetch(mapped[100 : size-100])
	cached := make([]byte, size/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE,
		uintptr(unsafe.Pointer(&mapped[0])), size, uintptr(unsafe.Pointer(&cached[0])))
	if errno != 0 {
		t.Fatal(errno)
	}
	for page, flags := range cached {
		if flags&1 == 0 {
			t.Fatalf("page %d of %d is not in memory", page, len(cached))
		}
	}
}
