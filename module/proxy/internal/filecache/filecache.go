// Package filecache implements a size-bounded cache in a directory. It evicts the oldest files when it reaches its
// limit or the disk is nearly full.
//
// Each value is a file named by the hash of its key, so values survive restarts and crashes.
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

	"github.com/hashicorp/golang-lru/v2/simplelru"

	"klatch/internal/platform"
	"klatch/internal/platform/disk"
)

var (
	// ErrInUse is returned by Open if another process has locked the directory.
	ErrInUse = errors.New("another process uses the directory")
	// ErrNoRoom is returned by Put if the value is larger than the cache, or if the disk is full.
	ErrNoRoom = errors.New("insufficient disk space")
)

const (
	// suffix is the extension of value files. Other files in the directory are never removed.
	suffix = ".cached"
	// blockBytes is the disk allocation unit.
	blockBytes = 4 << 10

	dirMode  = 0o700
	fileMode = 0o600
)

var checksums = crc32.MakeTable(crc32.Castagnoli)

// Options configure a [Cache]. All fields are required.
type Options struct {
	Dir      string // created if it does not exist
	MaxBytes int64  // limit on total disk usage
	// MinFree returns the number of bytes to leave free on the disk.
	MinFree func(disk.Space) int64
}

// Cache is a bounded set of files. It is safe for concurrent use, except that calls to Put and Trim must be
// serialized.
type Cache struct {
	opts   Options
	ending string   // of the names of this version's files
	lock   *os.File // held while open to exclude other processes

	bytes atomic.Int64                  // total disk usage
	sizes *simplelru.LRU[string, int64] // disk usage by file name, in order of writing
}

// Open opens the cache. It keeps the values in the directory that were written with the same version, and deletes the
// others. The caller must call Close.
func Open(opts Options, version int) (_ *Cache, err error) {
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
	c := &Cache{opts: opts, ending: fmt.Sprintf(".%d%s", version, suffix), lock: lock}
	if err := c.adopt(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return c, nil
}

// adopt indexes the existing files, oldest first.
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
		if !strings.HasSuffix(entry.Name(), c.ending) {
			_ = os.Remove(c.path(entry.Name())) // on failure, it is never read, and the next Open tries again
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
		c.bytes.Add(onDisk(file.Size()))
		c.sizes.Add(file.Name(), onDisk(file.Size()))
	}
	c.Trim()
	return nil
}

// Close unlocks the directory, leaving the files in place.
func (c *Cache) Close() error { return c.lock.Close() }

// Bytes returns the total disk usage.
func (c *Cache) Bytes() int64 { return c.bytes.Load() }

// Get returns the value for key. It returns false if the value is missing or fails its checksum.
func (c *Cache) Get(key string) ([]byte, bool) {
	file, err := os.ReadFile(c.path(c.fileName(key)))
	if err != nil || len(file) < crc32.Size {
		return nil, false
	}
	value, sum := file[:len(file)-crc32.Size], file[len(file)-crc32.Size:]
	return value, binary.BigEndian.Uint32(sum) == crc32.Checksum(value, checksums)
}

// Put stores value under key, evicting older values if necessary. It takes ownership of value and may append to it.
func (c *Cache) Put(key string, value []byte) error {
	value = binary.BigEndian.AppendUint32(value, crc32.Checksum(value, checksums))
	size := onDisk(int64(len(value)))
	if !c.makeRoom(size) {
		return ErrNoRoom
	}
	// Write and rename, so that readers never see a partial file. The checksum catches torn writes after a power
	// failure.
	unfinished, name := c.path("unfinished"), c.fileName(key)
	err := os.WriteFile(unfinished, value, fileMode)
	if err == nil {
		err = os.Rename(unfinished, c.path(name))
	}
	if err != nil {
		_ = os.Remove(unfinished) // on failure, the next Put overwrites it
		return err
	}
	if old, ok := c.sizes.Peek(name); ok {
		c.bytes.Add(-old)
	}
	c.bytes.Add(size)
	c.sizes.Add(name, size)
	return nil
}

// Remove deletes the value for key. Its size stays accounted for until eviction.
func (c *Cache) Remove(key string) { _ = os.Remove(c.path(c.fileName(key))) } // ignore a missing file

// Trim evicts values until MinFree bytes are free on the disk.
func (c *Cache) Trim() { c.makeRoom(0) }

// makeRoom evicts the oldest files to make room for size bytes, and reports whether it succeeded.
func (c *Cache) makeRoom(size int64) bool {
	space, err := disk.SpaceAt(c.opts.Dir)
	if err != nil {
		return false
	}
	// Sample free space only once: the file system may be slow to reflect deletions.
	limit := min(c.opts.MaxBytes, c.bytes.Load()+space.Free-c.opts.MinFree(space))
	fits := size <= limit
	if fits { // otherwise evict nothing for its sake, but still restore MinFree
		limit -= size
	}
	for c.bytes.Load() > limit && c.sizes.Len() > 0 {
		c.sizes.RemoveOldest()
	}
	return fits
}

// remove is the LRU eviction callback.
func (c *Cache) remove(name string, size int64) {
	c.bytes.Add(-size)
	_ = os.Remove(c.path(name)) // on failure, the next Open adopts the file
}

func (c *Cache) path(name string) string { return filepath.Join(c.opts.Dir, name) }

func (c *Cache) fileName(key string) string {
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:]) + c.ending
}

// onDisk rounds size up to whole blocks.
func onDisk(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }
