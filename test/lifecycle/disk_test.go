//go:build e2e && linux

package lifecycle

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// disk is a machine's directory. If it holds store data, it is a separate loop-mounted file system that the test can
// fill, freeze and cut off from power.
type disk struct {
	site    *site
	dir     string
	mounted bool
	image   string // path of the deleted file behind the loop device
	remove  func() // idempotent
}

func newDisk(s *site, mounted bool) *disk {
	dir, err := os.MkdirTemp("", "klatch-disk-")
	s.check(err)
	d := &disk{site: s, dir: dir, mounted: mounted}
	d.remove = sync.OnceFunc(func() {
		var err error
		if d.mounted {
			err = unix.Unmount(dir, unix.MNT_DETACH) // also frees the loop device and the image
		}
		if err = errors.Join(err, os.RemoveAll(dir)); err != nil {
			s.t.Error(err)
		}
	})
	if mounted {
		d.mount()
	}
	s.t.Cleanup(d.remove)
	return d
}

// mount mounts a new file system. Its sparse image is in memory, so that the sites' fsyncs do not delay each other.
func (d *disk) mount() {
	s := d.site
	image, err := os.CreateTemp("/dev/shm", "klatch-disk-")
	s.check(err)
	defer os.Remove(image.Name())
	size, options := int64(768<<20), "loop,noinit_itable"
	if s.realSizes {
		size = 4 << 30
		options += ",discard" // deleted WAL segments give their memory back
	}
	s.check(errors.Join(image.Truncate(size), image.Close()))
	d.image = image.Name()
	journal := "^has_journal"
	if s.syncs != nil { // without a journal, a power failure would corrupt the file system itself
		journal = "has_journal"
	}
	s.shell("mkfs.ext4", "-q", "-m0", "-O", journal, image.Name())
	s.shell("mount", "-o", options, image.Name(), d.dir)
}

func (s *site) shell(name string, args ...string) {
	s.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		s.t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}

// freeze blocks all writes to the disk until thaw is called. It uses a shell, so that the disk is thawed even if the
// test process dies.
func (d *disk) freeze() (thaw func()) {
	s := d.site
	if !d.mounted {
		s.t.Fatalf("%s is not a file system of this test", d.dir)
	}
	command := exec.Command("sh", "-c",
		`trap "" INT TERM; fsfreeze --freeze "$0" && { echo frozen; read -r _; fsfreeze --unfreeze "$0"; }`, d.dir)
	in, err := command.StdinPipe()
	s.check(err)
	out, err := command.StdoutPipe()
	s.check(err)
	var paused []*process
	if s.kind == onSQLite { // see docs/reference/guarantees.md on a hung SQLite disk
		paused = s.processes()
	}
	togglePause := func() {
		for _, p := range paused {
			p.pauses.Add(1)
		}
	}
	togglePause()
	s.check(command.Start())
	thaw = sync.OnceFunc(func() {
		if err := errors.Join(in.Close(), command.Wait()); err != nil {
			s.t.Errorf("fsfreeze %s: %v", d.dir, err)
		}
		togglePause()
	})
	s.t.Cleanup(thaw)
	_, err = bufio.NewReader(out).ReadString('\n')
	s.check(err)
	return thaw
}

// fill consumes all free space on the disk until release is called.
func (d *disk) fill() (release func()) {
	s := d.site
	if !d.mounted {
		s.t.Fatalf("%s is not a file system of this test", d.dir)
	}
	filler, err := os.Create(filepath.Join(d.dir, "filler"))
	s.check(err)
	defer filler.Close()
	// A partial allocation is kept.
	if err := unix.Fallocate(int(filler.Fd()), 0, 0, 8<<30); !errors.Is(err, unix.ENOSPC) {
		s.t.Fatalf("fallocate = %v, want ENOSPC", err)
	}
	return func() { s.check(os.Remove(filler.Name())) }
}

// losePower discards all that the kernel has not written to the disk, and mounts it again. With commitJournal, the
// latest names and sizes of files survive, but still not their contents. No process may be using the disk.
func (d *disk) losePower(commitJournal bool) {
	// EXT4_IOC_SHUTDOWN and its flags, from linux/ext4.h. xfstests imitates power failures in the same way.
	const shutdown, logFlush, noLogFlush = 0x8004587d, 1, 2
	s := d.site
	root, err := os.Open(d.dir)
	s.check(err)
	device := d.openDevice(root) // keeps the loop device while it is not mounted
	defer device.Close()
	flag := noLogFlush
	if commitJournal {
		flag = logFlush
	}
	s.check(errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutdown, flag), root.Close()))
	// A process that another test is starting briefly has copies of this one's descriptors and mounts.
	s.await("the disk to be unmounted", func() error { return unix.Unmount(d.dir, 0) })
	s.await("the disk to be released", func() error {
		exclusive, err := os.OpenFile(device.Name(), os.O_EXCL, 0)
		if err != nil {
			return err
		}
		return exclusive.Close()
	})
	s.await("the disk to be mounted", func() error {
		return unix.Mount(device.Name(), d.dir, "ext4", 0, "noinit_itable,noauto_da_alloc")
	})
}

// openDevice opens the device that holds a file. It ends the test unless that is the loop device of the disk's own
// image: shutting down any other file system could stop the host.
func (d *disk) openDevice(file *os.File) *os.File {
	s := d.site
	var stat unix.Stat_t
	s.check(unix.Fstat(int(file.Fd()), &stat))
	block := fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	image, err := os.ReadFile(block + "/loop/backing_file")
	if err != nil || strings.TrimSpace(string(image)) != d.image+" (deleted)" {
		s.t.Fatalf("%s is not a file system of this test: its image is %q, %v", d.dir, image, err)
	}
	target, err := os.Readlink(block)
	s.check(err)
	device, err := os.Open("/dev/" + filepath.Base(target))
	s.check(err)
	return device
}

// writeBackSomePages writes a random part of a file's unsynced pages to the disk, as an interrupted sync does.
func (s *site) writeBackSomePages(path string) {
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	s.check(err)
	defer file.Close()
	info, err := file.Stat()
	s.check(err)
	page, share := int64(os.Getpagesize()), s.random.Float64()
	for offset := int64(0); offset < info.Size(); offset += page {
		if s.random.Float64() < share {
			s.check(unix.SyncFileRange(int(file.Fd()), offset, page, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
		}
	}
}
