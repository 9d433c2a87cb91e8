// Package filecache is a cache in the files of one directory. The total size of the files is limited. If there is no room, or if
// the disk is nearly full, the cache removes the oldest files first.
//
// Each value is one file. The name of the file is the hash of the key. So after a restart or a crash, the new process finds the
// old values.
package filecache

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/hashicorp/golang-lru/simplelru"

	"klatch/internal/sys/disk"
	"klatch/internal/sys/platform"
)

var (
	// ErrInUse is returned by Open if another process uses the directory.
	ErrInUse = errors.New("another process uses the directory")
	// ErrNoRoom is returned by Put if the value is larger than the cache, or if the disk is full.
	ErrNoRoom = errors.New("no room on the disk")
)

const (
	// suffix ends the names of the files with values. The cache never removes other files from the directory.
	suffix = ".cached"
	// blockBytes is the disk space of the smallest file.
	blockBytes = 4 << 10

	dirMode  = 0o700
	fileMode = 0o600
)

var checksums = crc32.MakeTable(crc32.Castagnoli)

// Options configure a [Cache]. All fields are required.
type Options struct {
	Dir      string // created if it does not exist
	MaxBytes int64  // the largest disk space of all files together
	// MinFree returns how many bytes of a disk must stay free.
	MinFree func(disk.Space) int64
}

// Cache is a bounded set of files. Get and Remove are safe for concurrent use. Only one goroutine at a time may call Put or Trim.
type Cache struct {
	opts  Options
	lock  *os.File       // locked while the cache is open, so that no other process opens the directory
	sizes *simplelru.LRU // the disk space of each file by its name, in the order of writing
	bytes atomic.Int64   // the disk space of all files
}

// Open opens the cache in a directory. The values that are already in the directory stay usable. The caller must call Close.
func Open(opts Options) (_ *Cache, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cache in %s: %w", opts.Dir, err)
		}
	}()
	if err := os.MkdirAll(opts.Dir, dirMode); err != nil {
		return nil, err
	}
	lock, err := os.OpenFile(filepath.Join(opts.Dir, "lock"), os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := platform.TryLock(lock); err != nil {
		if errors.Is(err, platform.ErrLocked) {
			err = ErrInUse
		}
		return nil, errors.Join(err, lock.Close())
	}
	c := &Cache{opts: opts, lock: lock}
	if err := c.adopt(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return c, nil
}

// adopt adds the existing files to the cache, in the order in which they were written.
func (c *Cache) adopt() error {
	var err error
	if c.sizes, err = simplelru.NewLRU(int(max(c.opts.MaxBytes/blockBytes, 1)), c.remove); err != nil {
		return err
	}
	entries, err := os.ReadDir(c.opts.Dir)
	if err != nil {
		return err
	}
	var files []fs.FileInfo
	for _, entry := range entries {
		if !strings.HasSuffix(entry.Name(), suffix) {
			continue
		}
		file, err := entry.Info()
		if err != nil {
			return err
		}
		files = append(files, file)
	}
	slices.SortFunc(files, func(a, b fs.FileInfo) int {
		return cmp.Or(a.ModTime().Compare(b.ModTime()), cmp.Compare(a.Name(), b.Name()))
	})
	for _, file := range files {
		c.add(file.Name(), onDisk(file.Size()))
	}
	c.Trim()
	return nil
}

// Close allows another process to open the directory. The files stay.
func (c *Cache) Close() error { return c.lock.Close() }

// Bytes returns the disk space of all values.
func (c *Cache) Bytes() int64 { return c.bytes.Load() }

// Get returns the value of a key. It returns false if there is no value, or if the checksum shows that the file is damaged.
func (c *Cache) Get(key string) ([]byte, bool) {
	file, err := os.ReadFile(c.path(fileName(key)))
	if err != nil || len(file) < crc32.Size {
		return nil, false
	}
	value, sum := file[:len(file)-crc32.Size], file[len(file)-crc32.Size:]
	return value, binary.BigEndian.Uint32(sum) == crc32.Checksum(value, checksums)
}

// Put writes the value of a key. It removes older values if there is no room. Do not use value afterwards, because Put may
// write into the same memory.
func (c *Cache) Put(key string, value []byte) error {
	value = binary.BigEndian.AppendUint32(value, crc32.Checksum(value, checksums))
	size := onDisk(int64(len(value)))
	if !c.makeRoom(size) {
		return ErrNoRoom
	}
	// Write to another name first, so that an incomplete file is never read. After a power failure, the checksum finds incomplete files.
	unfinished, name := c.path("unfinished"), fileName(key)
	err := os.WriteFile(unfinished, value, fileMode)
	if err == nil {
		err = os.Rename(unfinished, c.path(name))
	}
	if err != nil {
		_ = os.Remove(unfinished) // if that fails, the next Put overwrites the file
		return err
	}
	c.add(name, size)
	return nil
}

// Remove removes the value of a key. The cache counts the size of the file until it needs the room.
func (c *Cache) Remove(key string) { _ = os.Remove(c.path(fileName(key))) } // fails if there is no value

// Trim removes values if less than MinFree is left on the disk.
func (c *Cache) Trim() { c.makeRoom(0) }

// makeRoom removes the oldest files until there is room for size more bytes. It returns false if that is impossible.
func (c *Cache) makeRoom(size int64) bool {
	space, err := disk.SpaceAt(c.opts.Dir)
	if err != nil {
		return false
	}
	// Read the free space only once: the system may report the space of removed files as free only later.
	missing := max(c.bytes.Load()+size-c.opts.MaxBytes, c.opts.MinFree(space)+size-space.Free)
	if size > c.opts.MaxBytes {
		return false
	}
	for before := c.bytes.Load(); before-c.bytes.Load() < missing; {
		if _, _, ok := c.sizes.RemoveOldest(); !ok {
			return false
		}
	}
	return true
}

// add counts the size of a written file. If the file has replaced another one with the same name, add subtracts the old size.
func (c *Cache) add(name string, size int64) {
	if old, ok := c.sizes.Peek(name); ok {
		c.bytes.Add(-old.(int64))
	}
	c.bytes.Add(size)
	c.sizes.Add(name, size)
}

// remove removes a file that the LRU list has dropped.
func (c *Cache) remove(name, size any) {
	c.bytes.Add(-size.(int64))
	_ = os.Remove(c.path(name.(string))) // if that fails, the next process counts the file again
}

func (c *Cache) path(name string) string { return filepath.Join(c.opts.Dir, name) }

func fileName(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:]) + suffix
}

// onDisk returns the disk space of a file with this length.
func onDisk(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }
