package sqlite_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ncruces/go-sqlite3"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

// fill writes n records into a new file, and returns its path and the values by id.
func fill(t *testing.T, n int) (path string, values map[string]string) {
	t.Helper()
	path, values = filepath.Join(t.TempDir(), "klatch.db"), map[string]string{}
	s := open(t, sqlite.Options{Path: path})
	for i := range n {
		id := fmt.Sprintf("session-%03d", i)
		values[id] = strings.Repeat(id+" has a cart. ", 20+i%10)
		put(t, s, id, values[id], store.PutOptions{})
	}
	closeStore(t, s)
	return path, values
}

func TestADamagedFileNeverReturnsAlteredValues(t *testing.T) {
	path, values := fill(t, 300)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	found := 0
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		file := bytes.Clone(whole)
		for range 40 { // the first page has the schema; damage to it stops Open
			file[4096+random.IntN(len(file)-4096)] ^= byte(1 + random.IntN(255))
		}
		if err := os.WriteFile(path, file, 0o600); err != nil {
			t.Fatal(err)
		}
		s := open(t, sqlite.Options{Path: path})
		for id, want := range values {
			switch record, err := s.Get(context.Background(), key(id)); {
			case err == nil && string(record.Value) != want:
				t.Errorf("seed %d: %s has an altered value", seed, id)
			case errors.Is(err, store.ErrCorrupt):
				found++
			case err != nil && !errors.Is(err, store.ErrNotFound): // a damaged index can hide a record
				t.Errorf("seed %d: %v", seed, err)
			}
		}
		closeStore(t, s)
	}
	if found < 20*10 {
		t.Errorf("only %d damaged records were found", found)
	}
}

// ruin overwrites the page of the file that has the record with this value.
func ruin(t *testing.T, path, value string) {
	t.Helper()
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	at := bytes.Index(file, []byte(value))
	if at < 0 {
		t.Fatal("the record is not in the file")
	}
	page := file[at/4096*4096:][:4096]
	for i := range page {
		page[i] = 0xff
	}
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestADamagedPageHarmsNoOtherRecord(t *testing.T) {
	path, values := fill(t, 300)
	ruin(t, path, values["session-100"])
	s := open(t, sqlite.Options{Path: path})
	if _, err := s.Get(t.Context(), key("session-100")); !errors.Is(err, store.ErrCorrupt) {
		t.Errorf("a read of a damaged page: %v", err)
	}
	var writers sync.WaitGroup
	for range 20 {
		writers.Go(func() {
			if _, err := s.Put(t.Context(), key("session-100"), []byte("new"), store.PutOptions{TTL: time.Hour}); !errors.Is(err, store.ErrCorrupt) || !errors.Is(err, store.ErrUnavailable) {
				t.Errorf("a write to a damaged page: %v", err)
			}
		})
		writers.Go(func() {
			if _, err := s.Put(t.Context(), key("session-299"), []byte("new"), store.PutOptions{TTL: time.Hour}); err != nil {
				t.Errorf("a write to a good page: %v", err)
			}
		})
	}
	writers.Wait()
}

// These are the statements of the release without checksums.
const (
	oldSchema = `PRAGMA journal_mode = WAL; PRAGMA application_id = 0x6b6c6174; PRAGMA user_version = 1;
		CREATE TABLE records (key TEXT NOT NULL UNIQUE, cas INTEGER NOT NULL, expires INTEGER, value BLOB NOT NULL);
		CREATE TABLE sequence (last INTEGER NOT NULL); INSERT INTO sequence VALUES (1000);`
	oldPut = `INSERT INTO records (key, cas, expires, value) VALUES ('t/s/a', ?1, NULL, ?2)
		ON CONFLICT (key) DO UPDATE SET cas = excluded.cas, expires = excluded.expires, value = excluded.value`
)

func TestAFileIsSharedWithAReleaseWithoutChecksums(t *testing.T) {
	path := filepath.Join(t.TempDir(), "klatch.db")
	old, err := sqlite3.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	if err := old.Exec(oldSchema); err != nil {
		t.Fatal(err)
	}
	oldWrite, _, err := old.Prepare(oldPut)
	if err != nil {
		t.Fatal(err)
	}
	defer oldWrite.Close()
	var s *sqlite.Store
	for i := range int64(4) {
		value := fmt.Sprintf("old %d", i)
		if err := errors.Join(oldWrite.BindInt64(1, 100+i), oldWrite.BindBlob(2, []byte(value)), oldWrite.Exec()); err != nil {
			t.Fatal(err)
		}
		if s == nil {
			s = open(t, sqlite.Options{Path: path})
		}
		if record, err := s.Get(t.Context(), key("a")); err != nil || string(record.Value) != value {
			t.Errorf("%q, %v, want %q", record.Value, err, value)
		}
		put(t, s, "a", "new", store.PutOptions{})
		if record, err := s.Get(t.Context(), key("a")); err != nil || string(record.Value) != "new" {
			t.Errorf("%q, %v, want the new value", record.Value, err)
		}
	}
}

func TestADamagedPageHidesNoOtherRecord(t *testing.T) {
	path, values := fill(t, 300)
	ruin(t, path, values["session-100"])
	s := open(t, sqlite.Options{Path: path})
	found := 0
	err := s.List(t.Context(), key(""), func(key proto.Key, record store.Record) error {
		if string(record.Value) == values[key.ID] {
			found++
		} else if len(record.Value) > 0 {
			t.Errorf("%s has an altered value", key)
		}
		return nil
	})
	if err != nil || found < 280 || found == 300 {
		t.Errorf("%d of 300 records are listed, %v", found, err)
	}
	closeStore(t, s)

	late := func() time.Time { return time.Now().Add(2 * time.Hour) } // all records have expired
	s = open(t, sqlite.Options{Path: path, Now: late, SweepInterval: 10 * time.Millisecond})
	testkit.WaitFor(t, maxWait, "expired records on other pages are deleted", func() bool { return s.Stats().Sweeps > 0 })
}

func TestASnapshotHasAllRecordsButTheDamagedOnes(t *testing.T) {
	testkit.Integration(t)
	path, values := fill(t, 3000)
	ruin(t, path, values["session-100"])
	ruin(t, path, values["session-2999"])
	file, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	file[bytes.Index(file, []byte(values["session-200"]))+5] ^= 1
	if err := os.WriteFile(path, file, 0o600); err != nil {
		t.Fatal(err)
	}
	s := open(t, sqlite.Options{Path: path})
	found := 0
	err = store.Snapshot(t.Context(), s, func(key proto.Key, value []byte, _ time.Time) error {
		if found++; string(value) != values[key.ID] {
			t.Errorf("%s has an altered value", key)
		}
		return nil
	})
	if !errors.Is(err, store.ErrCorrupt) || found < 2960 || found > 2997 {
		t.Errorf("%d of 3000 records, %v", found, err)
	}
}

// SQLite deletes the log that has the name of an empty file. After an operator has replaced this file, that is the log of the new one.
func TestAStoreWhoseFileWasEmptiedLeavesTheNextFileAlone(t *testing.T) {
	path, _ := fill(t, 10)
	emptied := open(t, sqlite.Options{Path: path})
	put(t, emptied, "before", "value", store.PutOptions{})
	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var refused *store.RefusedError
	ended := make(chan error, 1)
	go func() {
		var last error
		for ctx.Err() == nil {
			if _, err := emptied.Put(context.Background(), key("during"), []byte("value"), store.PutOptions{TTL: time.Hour}); err != nil {
				last = err
			}
		}
		ended <- last
	}()
	testkit.WaitFor(t, maxWait, "writes are refused, and the reason is named", func() bool {
		_, err := emptied.Put(t.Context(), key("another"), []byte("value"), store.PutOptions{TTL: time.Hour})
		return errors.As(err, &refused) && strings.Contains(refused.Reason, "emptied")
	})
	if err := os.Rename(path, path+".bad"); err != nil {
		t.Fatal(err)
	}
	next := open(t, sqlite.Options{Path: path})
	for i := range 20 {
		put(t, next, fmt.Sprint(i), "value", store.PutOptions{})
		if _, err := os.Stat(path + "-wal"); err != nil {
			t.Fatalf("after %d writes: %v", i+1, err)
		}
	}
	stop()
	if err := <-ended; err == nil {
		t.Error("all writes to the emptied file have passed")
	}
	closeStore(t, next)
	next = open(t, sqlite.Options{Path: path})
	if record, err := next.Get(t.Context(), key("19")); err != nil || string(record.Value) != "value" {
		t.Errorf("%q, %v", record.Value, err)
	}
}
