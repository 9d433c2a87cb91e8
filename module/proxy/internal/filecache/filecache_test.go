package filecache

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/platform/disk"
)

func free(bytes int64) func(disk.Space) int64 { return func(disk.Space) int64 { return bytes } }

// open opens a cache that is closed after the test.
func open(t *testing.T, dir string, maxBytes int64) *Cache {
	t.Helper()
	c, err := Open(Options{Dir: dir, MaxBytes: maxBytes, MinFree: free(0)}, 1)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() }) // fails if the test has already closed the cache
	return c
}

func put(t *testing.T, c *Cache, key, value string) {
	t.Helper()
	if err := c.Put(key, []byte(value)); err != nil {
		t.Fatal(err)
	}
}

// taken returns the disk usage of all files in dir.
func taken(t *testing.T, dir string) (bytes int64) {
	t.Helper()
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		file, err := entry.Info()
		if err == nil {
			bytes += onDisk(file.Size())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return bytes
}

func TestCacheHonorsMaxBytes(t *testing.T) {
	const bound = 256 << 10
	dir := t.TempDir()
	c := open(t, dir, bound)
	for i := range 1000 {
		put(t, c, fmt.Sprint("key ", i%300), strings.Repeat("x", i*37%30_000))
		if got := taken(t, dir); got > bound || got != c.Bytes() {
			t.Fatalf("%d bytes after %d values, counted as %d; the bound is %d", got, i+1, c.Bytes(), bound)
		}
	}
	if _, ok := c.Get("key 99"); !ok {
		t.Error("the most recent value was evicted")
	}
	if err := c.Put("large", make([]byte, bound)); !errors.Is(err, ErrNoRoom) {
		t.Errorf("Put(oversized value) = %v, want ErrNoRoom", err)
	}
	if c.Bytes() == 0 {
		t.Error("an oversized value evicted others")
	}
}

func TestOpenAdoptsExistingFiles(t *testing.T) {
	dir := t.TempDir()
	first := open(t, dir, 1<<20)
	for i := range 20 {
		put(t, first, fmt.Sprint(i), fmt.Sprint("value ", i))
	}
	if _, err := Open(Options{Dir: dir, MaxBytes: 1 << 20}, 1); !errors.Is(err, ErrInUse) {
		t.Fatalf("second Open = %v, want ErrInUse", err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	second := open(t, dir, 10*blockBytes) // reopen with a smaller limit
	if got, ok := second.Get("19"); !ok || string(got) != "value 19" {
		t.Errorf("Get(19) = %q, %v, want value 19", got, ok)
	}
	if got := taken(t, dir); got > 10*blockBytes {
		t.Errorf("disk usage = %d, want at most %d", got, 10*blockBytes)
	}
}

func TestGetTreatsCorruptFileAsMiss(t *testing.T) {
	dir := t.TempDir()
	c := open(t, dir, 1<<20)
	for name, corrupt := range map[string]func(path string) error{
		"truncated": func(path string) error { return os.Truncate(path, 5) },
		"empty":     func(path string) error { return os.Truncate(path, 0) },
		"zeros":     func(path string) error { return os.WriteFile(path, make([]byte, 9), fileMode) },
	} {
		put(t, c, name, "value")
		if err := corrupt(c.path(c.fileName(name))); err != nil {
			t.Fatal(err)
		}
		if got, ok := c.Get(name); ok {
			t.Errorf("%s: Get = %q, want a miss", name, got)
		}
	}
}

func TestPutEvictsWhenDiskIsNearlyFull(t *testing.T) {
	dir := t.TempDir()
	other := filepath.Join(dir, "notes.txt")
	if err := os.WriteFile(other, []byte("not ours"), fileMode); err != nil {
		t.Fatal(err)
	}
	c := open(t, dir, 1<<20)
	put(t, c, "key", "value")
	c.opts.MinFree = free(1 << 60) // more than any disk has
	if err := c.Put("another", []byte("value")); !errors.Is(err, ErrNoRoom) {
		t.Errorf("Put = %v, want ErrNoRoom", err)
	}
	if _, ok := c.Get("key"); ok || c.Bytes() != 0 {
		t.Errorf("Bytes = %d, want an empty cache", c.Bytes())
	}
	if _, err := os.Stat(other); err != nil {
		t.Error(err)
	}
}
