package main

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
	"klatch/store/sqlite"
)

// fill creates a SQLite store with an ID and the given documents, and returns its URL.
func fill(t *testing.T, name string, documents ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	s, err := sqlite.Open(t.Context(), sqlite.Options{Path: path})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	records := map[proto.Key]string{proto.StoreIDKey("default"): name}
	for _, id := range documents {
		records[proto.NewKey("shop", proto.KindDocument,
			id)] = string((&proto.Document{ID: id, Body: []byte(id)}).Encode())
	}
	for key, value := range records {
		if _, err := s.Put(t.Context(), key, []byte(value), store.PutOptions{TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
	}
	return "sqlite:" + path
}

func TestStoreStatCountsRecords(t *testing.T) {
	out, err := run(t, "store", "stat", "--store", fill(t, "new", "a", "b", "c", strings.Repeat("d", 100)))
	if err != nil {
		t.Fatal(err)
	}
	var document, largest []string
	for line := range strings.Lines(out) {
		if fields := strings.Fields(line); len(fields) > 1 && fields[1] == "document" {
			document = fields
		} else if len(fields) == 2 && largest == nil {
			largest = fields
		}
	}
	if len(document) != 4 || document[2] != "4" {
		t.Errorf("documents: %q in\n%s", document, out)
	}
	if largest == nil || largest[0] != "shop/d/"+strings.Repeat("d", 100) {
		t.Errorf("the largest record: %q in\n%s", largest, out)
	}
}
