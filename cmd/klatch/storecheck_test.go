package main

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ncruces/go-sqlite3"

	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

func TestStoreCheckListsCorruptRecords(t *testing.T) {
	path := filepath.Join(t.TempDir(), "klatch.db")
	if _, err := run(t, "store", "check", "--store", "sqlite:"+path); err == nil ||
		!strings.Contains(err.Error(), "no store") {
		t.Errorf("check of a missing file = %v, want no store", err)
	}
	s, err := sqlite.Open(t.Context(), sqlite.Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for i := range 2500 {
		record := &proto.Session{}
		if _, err := s.Put(t.Context(), proto.NewKey("default", proto.KindSession, fmt.Sprint(i)), record.Encode(),
			store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
	}
	if out, err := run(t, "store", "check", "--store", "sqlite:"+path); err != nil ||
		!strings.Contains(out, "2500 records read, 0 faults") {
		t.Errorf("check of an intact store = %s, %v, want no faults", out, err)
	}

	raw, err := sqlite3.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer raw.Close()
	if err := raw.BusyTimeout(time.Minute); err != nil { // the open store takes the lock now and then
		t.Fatal(err)
	}
	// The first record fails its checksum. The second does not decode as a session.
	err = raw.Exec(`UPDATE records SET value = zeroblob(9), sum = sum + 1 WHERE key = 'default/s/7'`)
	if err != nil {
		t.Fatal(err)
	}
	_, err = s.Put(t.Context(), proto.NewKey("default", proto.KindSession, "2400"), make([]byte, 9),
		store.PutOptions{TTL: store.Forever})
	if err != nil {
		t.Fatal(err)
	}
	out, err := run(t, "store", "check", "--store", "sqlite:"+path, "-o", "json")
	if err == nil {
		t.Error("check of a corrupt store succeeded, want an error")
	}
	var checked checkedStore
	if err := json.Unmarshal([]byte(out), &checked); err != nil {
		t.Fatal(err)
	}
	if len(checked.Corrupt) != 2 || checked.Corrupt[0].Key != "default/s/2400" ||
		checked.Corrupt[1].Key != "default/s/7" {
		t.Errorf("check = %+v, want records 2400 and 7", checked)
	}
}

// The advice for a corrupt record is to delete it.
func TestStoreCheckDoesNotCallNewerFormatCorrupt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "klatch.db")
	s, err := sqlite.Open(t.Context(), sqlite.Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	newer := (&proto.Document{ID: "a"}).Encode()
	newer[5]++ // the schema, which is the first element of the record's array
	body := newer[:len(newer)-crc32.Size]
	newer = binary.BigEndian.AppendUint32(body, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	key := proto.NewKey("default", proto.KindDocument, "a")
	if _, err := s.Put(t.Context(), key, newer, store.PutOptions{TTL: store.Forever}); err != nil {
		t.Fatal(err)
	}
	out, err := run(t, "store", "check", "--store", "sqlite:"+path)
	if !errors.Is(err, proto.ErrSchema) || strings.Contains(out, key.String()) {
		t.Errorf("check = %q, %v; want no corrupt record, and %v", out, err, proto.ErrSchema)
	}
}
