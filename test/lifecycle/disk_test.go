//go:build e2e && linux

package lifecycle

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"sync"

	"golang.org/x/sys/unix"
)

// disk is a machine's directory. If it holds store data, it is a separate loop-mounted file system that the test can
// fill and freeze.
type disk struct {
	site    *site
	dir     string
	mounted bool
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
	s.shell("mkfs.ext4", "-q", "-m0", "-O", "^has_journal", image.Name())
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
	if s.kind == onSQLite { // see "A hung SQLite disk" in docs/reference/guarantees.md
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
