package archive_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/internal/membership/identity"
	"klatch/internal/secret"
	"klatch/internal/storage/encryption"
	"klatch/module/backup/internal/archive"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
	"klatch/store/sqlite"
)

func openFile(t *testing.T) store.Conn {
	t.Helper()
	s, err := sqlite.Open(t.Context(), sqlite.Options{Path: filepath.Join(t.TempDir(), "klatch.db")})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func put(t *testing.T, s store.Store, key proto.Key, value []byte, ttl time.Duration) {
	t.Helper()
	if _, err := s.Put(t.Context(), key, value, store.PutOptions{TTL: ttl}); err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, s store.Store, key proto.Key) []byte {
	t.Helper()
	record, err := s.Get(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	return record.Value
}

func taken(t *testing.T, s store.Store) []byte {
	t.Helper()
	var file bytes.Buffer
	if _, err := archive.Write(t.Context(), s, time.Now(), &file); err != nil {
		t.Fatal(err)
	}
	return file.Bytes()
}

// kept ignores Close, so that a test can keep using the store after Restore.
type kept struct{ store.Conn }

func (kept) Close() error { return nil }

func (k kept) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) error {
	return store.Snapshot(ctx, k.Conn, visit)
}

func restore(ctx context.Context, s store.Conn, file []byte) (int, error) {
	open := func(context.Context) (store.Conn, error) { return kept{s}, nil }
	restored, err := (archive.Restorer{Open: open, Keys: encryption.Off()}).Restore(ctx, bytes.NewReader(file))
	return restored.Records, err
}

var (
	ofSession  = proto.NewKey("default", proto.KindSession, "abc")
	ofDocument = proto.NewKey("shop", proto.KindDocument, "price list/ü")
	ofUser     = proto.NewKey("default", proto.KindUser, "ann")
	ofNode     = proto.NodeKey("default", "n1")
)

func TestRestoreKeepsRecordsAndRenewsVersions(t *testing.T) {
	from, to := openFile(t), memory.New(memory.Options{})
	newest := proto.VersionAt(time.Now()) // clients have seen this version, after the backup
	session := &proto.Session{
		Created:    time.UnixMilli(1),
		Attributes: proto.Attributes{}.With(map[string]proto.Attribute{"cart": {Data: []byte("book")}}, nil),
		Lease:      &proto.Lease{Token: 5, Holder: "n1"},
	}
	session.Stamp(7, 1)
	document := &proto.Document{ID: "price list/ü", Body: []byte("1 €")}
	document.Stamp(7, 1)
	put(t, from, ofSession, session.Encode(), time.Hour)
	put(t, from, ofDocument, document.Encode(), store.Forever)
	put(t, from, ofUser, []byte("as it is"), store.Forever)
	put(t, from, ofNode, []byte("of no use elsewhere"), time.Hour)

	if records, err := restore(t.Context(), to, taken(t, from)); err != nil || records != 3 {
		t.Fatalf("restore = %d, %v, want 3, nil", records, err)
	}
	restored, err := proto.DecodeSession(get(t, to, ofSession))
	if err != nil || !restored.Attributes.Equal(session.Attributes) || restored.Lease != nil ||
		restored.Changed <= newest {
		t.Errorf("restored session = %+v, %v, want the same attributes, no lease and a new version", restored, err)
	}
	page, err := proto.DecodeDocument(get(t, to, ofDocument))
	if err != nil || string(page.Body) != "1 €" || page.Version <= newest {
		t.Errorf("restored document = %+v, %v, want the same body and a new version", page, err)
	}
	if user := get(t, to, ofUser); string(user) != "as it is" {
		t.Errorf("restored user = %q, want it unchanged", user)
	}
	if _, err := to.Get(t.Context(), ofNode); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get(node record) = %v, want ErrNotFound", err)
	}
	if id := string(get(t, to, proto.StoreIDKey("default"))); id == "" || identity.ID(id).Restoring() {
		t.Errorf("store ID = %q, want that of a finished restore", id)
	}
}

func TestRestoreMalformedBackupChangesNothing(t *testing.T) {
	from := openFile(t)
	for i := range 10 {
		put(t, from, proto.NewKey("default", proto.KindDocument, fmt.Sprint(i)), []byte("value"), store.Forever)
	}
	whole := taken(t, from)
	for name, file := range map[string][]byte{
		"empty":       nil,
		"other file":  []byte("SQLite format 3\n{}\n"),
		"truncated":   whole[:len(whole)/2],
		"no end":      whole[:bytes.LastIndexByte(whole[:len(whole)-1], '\n')+1],
		"one changed": bytes.Replace(whole, []byte("default/d/7"), []byte("default/d/8"), 1),
		"two backups": bytes.Repeat(whole, 2),
		"newer":       bytes.Replace(whole, []byte(`"klatchBackup":3`), []byte(`"klatchBackup":4`), 1),
	} {
		to := memory.New(memory.Options{})
		if _, err := restore(t.Context(), to, file); err == nil {
			t.Errorf("%s: restore = nil, want an error", name)
		}
		if err := to.Snapshot(t.Context(), func(key proto.Key, _ []byte, _ time.Time) error {
			return errors.New(key.Wire())
		}); err != nil {
			t.Errorf("%s: the store has %v, want it empty", name, err)
		}
	}
}

// Opening a store can create it, and nodes would become ready on the empty store while the backup is being checked.
func TestRestoreMalformedBackupOpensNoStore(t *testing.T) {
	open := func(context.Context) (store.Conn, error) {
		t.Error("the store was opened before the backup was checked")
		return nil, store.ErrUnavailable
	}
	r := archive.Restorer{Open: open, Keys: encryption.Off()}
	if _, err := r.Restore(t.Context(), strings.NewReader("{}\n")); !errors.Is(err, archive.ErrMalformed) {
		t.Errorf("Restore = %v, want ErrMalformed", err)
	}
}

func TestRestoreRequiresEmptyStore(t *testing.T) {
	s := openFile(t)
	put(t, s, ofUser, []byte("here"), store.Forever)
	if _, err := restore(t.Context(), s, taken(t, openFile(t))); !errors.Is(err, archive.ErrInUse) {
		t.Errorf("restore = %v, want ErrInUse", err)
	}
	if _, err := s.Get(t.Context(), proto.StoreIDKey("default")); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get(store ID) after a refused restore = %v, want ErrNotFound", err)
	}
	running := openFile(t)
	put(t, running, proto.NodeIndexKey("default"), proto.NodeIndex{}.Encode(), time.Hour)
	if _, err := restore(t.Context(), running, taken(t, s)); err != nil {
		t.Errorf("restore into a store with only node records = %v, want nil", err)
	}
}

func TestSnapshotIsPointInTime(t *testing.T) {
	s := openFile(t)
	a, b := proto.NewKey("default", proto.KindDocument, "a"), proto.NewKey("default", proto.KindDocument, "b")
	put(t, s, a, []byte("old"), store.Forever)
	put(t, s, b, []byte("old"), store.Forever)
	var values []string
	err := store.Snapshot(t.Context(), s, func(_ proto.Key, value []byte, _ time.Time) error {
		values = append(values, string(value))
		put(t, s, a, []byte("new"), store.Forever)
		put(t, s, b, []byte("new"), store.Forever)
		return nil
	})
	if got := strings.Join(values, " "); err != nil || got != "old old" {
		t.Errorf("Snapshot = %q, %v, want only old values", got, err)
	}
}

// corruptStore reports corrupt records in every snapshot.
type corruptStore struct{ kept }

func (d corruptStore) Snapshot(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) error {
	return errors.Join(d.kept.Snapshot(ctx, visit), store.ErrCorrupt)
}

func TestWriteSkipsAndReportsCorruptRecords(t *testing.T) {
	from, to := openFile(t), memory.New(memory.Options{})
	put(t, from, ofUser, []byte("whole"), store.Forever)
	file := taken(t, corruptStore{kept{from}})
	if got, err := archive.Check(bytes.NewReader(file)); got.Records != 1 || got.Corruption == "" || err != nil {
		t.Errorf("Check = %+v, %v, want 1 record and a note of the corruption", got, err)
	}
	if _, err := restore(t.Context(), to, file); err != nil || string(get(t, to, ofUser)) != "whole" {
		t.Errorf("restore = %v, want nil and the intact record", err)
	}
}

// A forged backup must not plant a cluster secret or a peer's address, whichever keys the operator has.
func TestRestoreRejectsNodeRecords(t *testing.T) {
	keys, err := encryption.Parse([]byte(secret.New().Encode()))
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []proto.Key{proto.SecretsKey("default"), proto.NodeKey("default", "n1")} {
		for _, value := range [][]byte{[]byte("plain"), keys.Seal(key, nil), keys.Seal(ofUser, nil)} {
			header, _, _ := bytes.Cut(taken(t, memory.New(memory.Options{})), []byte("\n"))
			file := fmt.Sprintf("%s\n{\"key\":%q,\"value\":%q}\n",
				header, key.Wire(), base64.StdEncoding.EncodeToString(value))
			file += fmt.Sprintf("{\"records\":1,\"sha256\":\"%x\"}\n", sha256.Sum256([]byte(file)))
			for _, keys := range []encryption.Keys{encryption.Off(), keys} {
				open := func(context.Context) (store.Conn, error) { return memory.New(memory.Options{}), nil }
				r := archive.Restorer{Open: open, Keys: keys, SkipCorrupt: true}
				_, err := r.Restore(t.Context(), strings.NewReader(file))
				if !errors.Is(err, archive.ErrMalformed) || !strings.Contains(err.Error(), "internal record") {
					t.Errorf("Restore of %s = %v, want ErrMalformed for an internal record", key, err)
				}
			}
		}
	}
}

func TestCheckRefusesOtherFormats(t *testing.T) {
	for _, format := range []string{"2", "1000"} {
		_, err := archive.Check(strings.NewReader(`{"klatchBackup":` + format + "}\n"))
		if want := "its format is " + format; err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Check() = %v, want an error that says %q", err, want)
		}
	}
}

func TestRestoreRefusesUnknownKindsAndLeavesNodeRecords(t *testing.T) {
	ofNode := proto.NodeKey(proto.DefaultTenant, "#example")
	for kind, want := range map[proto.Kind]string{'q': "target", proto.KindQuarantine: "source"} {
		data := proto.NewKey("shop", kind, "a")
		from, to := openFile(t), openFile(t)
		for _, key := range []proto.Key{data, ofNode} {
			put(t, from, key, []byte("source"), store.Forever)
			put(t, to, key, []byte("target"), store.Forever)
		}
		restorer := archive.Restorer{
			Open: func(context.Context) (store.Conn, error) { return kept{to}, nil },
			Keys: encryption.Off(), Replace: true, SaveTo: filepath.Join(t.TempDir(), "replaced"),
		}
		_, err := restorer.Restore(t.Context(), bytes.NewReader(taken(t, from)))
		if refuse := want == "target"; (err != nil) != refuse ||
			refuse && !strings.Contains(err.Error(), "restore with the binary of the nodes") {
			t.Errorf("Restore(kind %s) = %v, want a refusal with advice: %t", kind, err, refuse)
		}
		for key, want := range map[proto.Key]string{data: want, ofNode: "target"} {
			if got := get(t, to, key); string(got) != want {
				t.Errorf("%s = %q, want %q", key, got, want)
			}
		}
	}
}
