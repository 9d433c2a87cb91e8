package couchbase

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/internal/storage/backup"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/store/sqlite"
	"klatch/test/couchbase/cbnode"
)

// backUp returns a backup of the store that open returns.
func backUp(t *testing.T, open func(context.Context) (store.Conn, error)) io.ReadSeeker {
	t.Helper()
	s, err := open(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	var file bytes.Buffer
	if _, err := backup.Write(t.Context(), s, time.Now(), &file); err != nil {
		t.Fatalf("Write() = %v, want nil", err)
	}
	return bytes.NewReader(file.Bytes())
}

func TestMigrationToSQLiteAndBack(t *testing.T) {
	t.Parallel()
	server, dir := startNode(t, cbnode.Options{}), t.TempDir()
	openCouchbase := func(ctx context.Context) (store.Conn, error) {
		return couchbase.Open(ctx, options(t, server, slowMachine))
	}
	openSQLite := func(ctx context.Context) (store.Conn, error) {
		return sqlite.Open(ctx, sqlite.Options{Path: filepath.Join(dir, "klatch.db")})
	}
	node := openKlatch(t, server, nil)
	kept, _, err := node.Sessions().Create(t.Context(), session.Draft{})
	if err := errors.Join(err, node.Close()); err != nil {
		t.Fatal(err)
	}
	away := backup.Restorer{Open: openSQLite, Keys: encryption.Off()}
	if _, err := away.Restore(t.Context(), backUp(t, openCouchbase)); err != nil {
		t.Fatalf("Restore() into SQLite = %v, want nil", err)
	}

	node = openKlatch(t, server, nil)
	back := backup.Restorer{
		Open: openCouchbase, Keys: encryption.Off(), Replace: true, SaveTo: filepath.Join(dir, "replaced"),
	}
	if _, err := back.Restore(t.Context(), backUp(t, openSQLite)); !errors.Is(err, backup.ErrNodesRunning) {
		t.Errorf("Restore() under a running node = %v, want ErrNodesRunning", err)
	}
	later, _, err := node.Sessions().Create(t.Context(), session.Draft{})
	if err := errors.Join(err, node.Close()); err != nil {
		t.Fatal(err)
	}
	if _, err := back.Restore(t.Context(), backUp(t, openSQLite)); err != nil {
		t.Fatalf("Restore() into Couchbase = %v, want nil", err)
	}

	node = openKlatch(t, server, nil)
	for id, want := range map[string]error{kept.ID(): nil, later.ID(): session.ErrNotFound} {
		if _, err := node.Sessions().Load(t.Context(), id, session.Options{}); !errors.Is(err, want) {
			t.Errorf("Load() after the migration = %v, want %v", err, want)
		}
	}
}

// interruptedScan calls interrupt at the start of each Scan.
type interruptedScan struct {
	*couchbase.Store
	interrupt func()
}

func (s interruptedScan) Scan(ctx context.Context, visit func(proto.Key, []byte, time.Time) error) error {
	s.interrupt()
	return s.Store.Scan(ctx, visit)
}

func TestBackupFailsIfNodeRuns(t *testing.T) {
	t.Parallel()
	server := startNode(t, cbnode.Options{})
	s := open(t, options(t, server, slowMachine))
	node := openKlatch(t, server, nil)
	if _, err := backup.Write(t.Context(), s, time.Now(), io.Discard); !errors.Is(err, backup.ErrNodesRunning) {
		t.Errorf("Write() under a running node = %v, want ErrNodesRunning", err)
	}
	if err := node.Close(); err != nil {
		t.Fatal(err)
	}
	startAndStop := func() { _ = openKlatch(t, server, nil).Close() }
	_, err := backup.Write(t.Context(), interruptedScan{s, startAndStop}, time.Now(), io.Discard)
	if !errors.Is(err, backup.ErrNodesRunning) || !strings.Contains(err.Error(), "in the meantime") {
		t.Errorf("Write() while a node comes and goes = %v, want ErrNodesRunning", err)
	}
}
