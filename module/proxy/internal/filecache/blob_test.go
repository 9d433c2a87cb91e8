package filecache

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

func randomBytes(size int) []byte {
	content := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(content)
	return content
}

func create(t *testing.T, c *Cache, size int) *Blob {
	t.Helper()
	b, err := c.Create(int64(size))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func filled(t *testing.T, c *Cache, content []byte) *Blob {
	t.Helper()
	b := create(t, c, len(content))
	if _, err := b.Fill(iotest.DataErrReader(bytes.NewReader(content)), func(error) {}); err != nil {
		t.Fatal(err)
	}
	return b
}

func readAll(t *testing.T, b *Blob) ([]byte, error) {
	r := b.NewReader(t.Context())
	defer r.Close()
	return io.ReadAll(r.Section(0, b.Size()))
}

func TestBlobIsReadableWhileWritten(t *testing.T) {
	for _, size := range []int{1, chunkBytes - 1, chunkBytes, chunkBytes + 1, 3*chunkBytes + 100} {
		synctest.Test(t, func(t *testing.T) {
			content, random := randomBytes(size), rand.New(rand.NewPCG(1, 2))
			b := create(t, open(t, t.TempDir(), 1<<20), size)
			source, sink := io.Pipe()
			got := collector{}
			var running sync.WaitGroup
			running.Go(func() {
				_, _ = b.Fill(source, func(err error) {
					if synctest.Wait(); err != nil || got.len() == size {
						t.Errorf("done(%v) after %d of %d bytes, want nil before the last", err, got.len(), size)
					}
				})
			})
			running.Go(func() {
				r := b.NewReader(t.Context())
				defer r.Close()
				_, _ = io.Copy(&got, r.Section(0, int64(size)))
			})
			for sent := 0; sent < size; {
				if synctest.Wait(); got.len() != sent {
					t.Errorf("read %d bytes, want all %d that have arrived", got.len(), sent)
				}
				n, _ := sink.Write(content[sent:min(sent+1+random.IntN(20_000), size)])
				sent += n
			}
			running.Wait()
			if !bytes.Equal(got.content, content) {
				t.Errorf("read %d bytes that differ from the %d written", got.len(), size)
			}
		})
	}
}

// collector collects what is written to it. Call synctest.Wait before reading it from another goroutine.
type collector struct{ content []byte }

func (b *collector) len() int { return len(b.content) }

func (b *collector) Write(p []byte) (int, error) {
	b.content = append(b.content, p...)
	return len(p), nil
}

func TestBlobDetectsCorruption(t *testing.T) {
	content := randomBytes(3*chunkBytes + 100)
	c := open(t, t.TempDir(), 1<<20)
	other, _ := os.ReadFile(filled(t, c, content).path)
	for name, corrupt := range map[string]func([]byte) []byte{
		"first byte":  func(file []byte) []byte { file[0]++; return file },
		"checksum":    func(file []byte) []byte { file[len(file)-1]++; return file },
		"zeroed":      func(file []byte) []byte { clear(file[storedChunk:]); return file },
		"moved chunk": func(file []byte) []byte { copy(file[storedChunk:], file[:storedChunk]); return file },
		"other file":  func([]byte) []byte { return other },
		"truncated":   func(file []byte) []byte { return file[:2*storedChunk] },
	} {
		b := filled(t, c, content)
		file, _ := os.ReadFile(b.path)
		if err := os.WriteFile(b.path, corrupt(file), fileMode); err != nil {
			t.Fatal(err)
		}
		if got, err := readAll(t, b); !errors.Is(err, ErrRead) || !bytes.HasPrefix(content, got) || b.Touch() {
			t.Errorf("%s: read %d bytes, %v; want a prefix, ErrRead and no blob", name, len(got), err)
		}
	}
}

func TestBlobOutlivesEvictionForItsReaders(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("open files cannot be deleted")
	}
	content, dir := randomBytes(100_000), t.TempDir()
	c := open(t, dir, 256<<10)
	used, evicted := filled(t, c, content), filled(t, c, content)
	r := evicted.NewReader(t.Context())
	defer r.Close()
	used.Touch()
	filled(t, c, content)
	if evicted.Touch() || !c.Blob(used.Ref()).Touch() || taken(t, dir) != c.Bytes() {
		t.Errorf("want only the unused blob evicted; %d bytes on disk, %d counted", taken(t, dir), c.Bytes())
	}
	if got, err := io.ReadAll(r.Section(0, evicted.Size())); !bytes.Equal(got, content) {
		t.Errorf("read %d bytes after eviction, %v; want %d", len(got), err, len(content))
	}
}

func TestBlobReservesSpaceUntilFillFails(t *testing.T) {
	dir := t.TempDir()
	c := open(t, dir, 256<<10)
	put(t, c, "key", "value")
	b := create(t, c, 200_000)
	if _, err := c.Create(200_000); !errors.Is(err, ErrNoRoom) {
		t.Errorf("Create beside a reservation = %v, want ErrNoRoom", err)
	}
	r := b.NewReader(t.Context())
	defer r.Close()
	b.out.Close() // writes now fail, as on a full disk
	_, err := b.Fill(bytes.NewReader(make([]byte, 200_000)), func(error) {})
	if _, failed := io.ReadAll(r.Section(0, b.Size())); !errors.Is(err, ErrWrite) || !errors.Is(failed, ErrWrite) {
		t.Errorf("Fill = %v and Read = %v, want ErrWrite", err, failed)
	}
	if taken(t, dir) != blockBytes || c.Bytes() != blockBytes || c.unwritten.Load() != 0 {
		t.Errorf("%d bytes on disk, %d counted and %d unwritten; want one block, one block and 0",
			taken(t, dir), c.Bytes(), c.unwritten.Load())
	}
}
