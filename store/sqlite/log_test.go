package sqlite

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"strconv"
	"testing"

	"github.com/ncruces/go-sqlite3"
	"github.com/ncruces/go-sqlite3/vfs"

	"klatch/proto"
	"klatch/store"
)

// faultyFile counts the writes to a file, and fails the one with the number failAt.
type faultyFile struct {
	vfs.File
	writes, failAt int
}

func (f *faultyFile) WriteAt(p []byte, offset int64) (int, error) {
	if f.writes++; f.writes == f.failAt {
		n, _ := f.File.WriteAt(p[:len(p)/2], offset)
		return n, sqlite3.FULL
	}
	return f.File.WriteAt(p, offset)
}

// openTwice opens two stores on one file, and intercepts the writes of the first to its log.
func openTwice(t *testing.T) (first, second *Store, log *faultyFile) {
	t.Helper()
	name := "a b%41#?vfs=x.db" // must survive as part of a URI
	if runtime.GOOS == "windows" {
		name = "a b%41#.db" // a name cannot have a question mark
	}
	path := filepath.Join(t.TempDir(), name)
	for _, s := range []**Store{&first, &second} {
		var err error
		if *s, err = Open(t.Context(), Options{Path: path}); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = (*s).Close() })
	}
	log = &faultyFile{File: first.writer.tx.log.File}
	first.writer.tx.log.File = log
	return first, second, log
}

func randomValue(seed byte, size int) []byte {
	value := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(value)
	return value
}

var logKey = proto.NewKey("default", proto.KindSession, "a")

func wantValue(t *testing.T, s *Store, want []byte) {
	t.Helper()
	if got, err := s.Get(t.Context(), logKey); err != nil || !bytes.Equal(got.Value, want) {
		t.Errorf("Get() = %d bytes, %v, want the %d bytes written last", len(got.Value), err, len(want))
	}
}

func TestLogCombinesFrames(t *testing.T) {
	first, second, log := openTwice(t)
	for i, size := range []int{1, 1, 100, 100 << 10, 1 << 20} {
		value, before := randomValue(byte(i), size), log.writes
		opts := store.PutOptions{TTL: store.Forever}
		if _, err := first.Put(t.Context(), logKey, value, opts); err != nil {
			t.Fatal(err)
		}
		// The first two commits each start a log, whose header is synced separately.
		if got, want := log.writes-before, 1+size/logBufferBytes; i >= 2 && got != want {
			t.Errorf("a commit of %d bytes took %d writes, want %d", size, got, want)
		}
		wantValue(t, second, value)
	}
}

// memoryFile is a file of a fixed size that can only be written.
type memoryFile struct {
	vfs.File
	data [64 << 10]byte
}

func (f *memoryFile) WriteAt(p []byte, offset int64) (int, error) {
	return copy(f.data[offset:], p), nil
}

// The order of SQLite's writes is not documented, and differs between its versions.
func TestLogKeepsWritesInAnyOrder(t *testing.T) {
	const pageSize, frames = 512, 20
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		var got, want memoryFile
		log := &logFile{File: &got}
		write := func(p []byte, offset int) {
			_, _ = want.WriteAt(p, int64(offset))
			if _, err := log.WriteAt(p, int64(offset)); err != nil {
				t.Fatal(err)
			}
		}
		_ = log.commit(func() error {
			for frame := range frames {
				header, page := randomValue(byte(frame), frameHeader), randomValue(byte(frame+frames), pageSize)
				if frame < frames-1 {
					clear(header[4:8])
				}
				if frame > 0 && random.IntN(4) == 0 {
					write(page, random.IntN(frame)*(frameHeader+pageSize)+frameHeader)
				}
				offset := frame * (frameHeader + pageSize)
				if random.IntN(4) == 0 {
					write(header, offset)
					write(page, offset+frameHeader)
				} else {
					write(page, offset+frameHeader)
					write(header, offset)
				}
			}
			return nil
		})
		if got.data != want.data {
			t.Fatalf("seed %d: the file differs from one that gets each write at once", seed)
		}
	}
}

// A commit whose frames are not all written is not applied, and does not corrupt the commits of other processes.
func TestLogWriteFails(t *testing.T) {
	for failAt := 1; failAt <= 3; failAt++ {
		t.Run(strconv.Itoa(failAt), func(t *testing.T) {
			first, second, log := openTwice(t)
			put := func(s *Store, value []byte) error {
				_, err := s.Put(t.Context(), logKey, value, store.PutOptions{TTL: store.Forever})
				return err
			}
			old, next := []byte("old"), randomValue(1, 100<<10)
			if err := errors.Join(put(second, old), put(first, next), put(first, old)); err != nil {
				t.Fatal(err)
			}
			log.failAt = log.writes + failAt
			err := put(first, randomValue(2, 5*logBufferBytes/2))
			if !errors.Is(err, store.ErrUnavailable) || errors.Is(err, store.ErrAmbiguous) {
				t.Fatalf("Put() = %v, want ErrUnavailable", err)
			}
			wantValue(t, second, old)
			if err := put(second, next); err != nil {
				t.Fatal(err)
			}
			wantValue(t, first, next)
		})
	}
}
