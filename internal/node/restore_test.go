package node

import (
	"bytes"
	"errors"
	"path/filepath"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/telemetry/health"
	"klatch/proto"
	"klatch/store"
)

func TestNodesWaitForTheEndOfARestore(t *testing.T) {
	secretFile, file := filepath.Join(t.TempDir(), "secret"), filepath.Join(t.TempDir(), "klatch.db")
	config := valid()
	config.Store = "sqlite:" + file
	s, err := OpenStore(t.Context(), config, zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	setID := func(id string) {
		if _, err := s.Put(t.Context(), proto.StoreIDKey(proto.DefaultTenant), []byte(id),
			store.PutOptions{TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
	}
	setID("restoring-1")
	n := startWithStore(t, secretFile, "n1", file)
	awaitState(t, n, "store-restoring")
	// Local clients may use a node that is not ready.
	if _, err := n.Sessions().Create(t.Context(), sessiondb.Draft{}); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Create() during a restore = %v, want ErrUnavailable", err)
	}
	setID("restored-1")
	awaitState(t, n, "ready")
	made, err := n.Sessions().Create(t.Context(), sessiondb.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	if n.problems.Has(health.StoreRolledBack) {
		t.Error("the node warns of a rollback, want none before it has served")
	}

	// A second restore removes a session that the running node has cached.
	if err := s.Delete(t.Context(), proto.NewKey(proto.DefaultTenant, proto.KindSession, made.ID()),
		store.Any); err != nil {
		t.Fatal(err)
	}
	setID("restored-2")
	awaitProblem(t, n, health.StoreRolledBack, true)
	if _, err := n.Sessions().Load(t.Context(), made.ID(), sessiondb.LoadOptions{}); !errors.Is(err,
		rules.ErrNotFound) {
		t.Errorf("Load() after the restore = %v, want ErrNotFound", err)
	}
}

// The restore completes before the node notices it, as happens when the process is paused.
func TestNodeThatMissesARestoreWritesNothingIntoIt(t *testing.T) {
	config := valid()
	config.Store = "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")
	config.SecretFile = filepath.Join(t.TempDir(), "secret")
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	awaitState(t, n, "ready")
	made, err := n.Sessions().Create(t.Context(), sessiondb.Draft{})
	if err != nil {
		t.Fatal(err)
	}
	request, err := n.Sessions().Load(t.Context(), made.ID(), sessiondb.LoadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	setID := func(id string) {
		opts := store.PutOptions{TTL: store.Forever}
		_, err := n.storage.driver.Put(t.Context(), proto.StoreIDKey(proto.DefaultTenant), []byte(id), opts)
		if err != nil {
			t.Fatal(err)
		}
	}
	setID("restoring-1")
	if _, err := n.Sessions().Create(t.Context(), sessiondb.Draft{}); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Create() before the node has noticed = %v, want %v", err, store.ErrUnavailable)
	}
	request.Set("cart", sessiondb.Value{Data: []byte("earlier")})
	if err := n.Sessions().Commit(t.Context(), request, sessiondb.Request{}); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Commit() before the node has noticed = %v, want %v", err, store.ErrUnavailable)
	}
	setID("restored-1")
	awaitProblem(t, n, health.StoreRolledBack, true)
	awaitState(t, n, "ready")
	_, err = n.Sessions().Update(t.Context(), made.ID(), sessiondb.LoadOptions{},
		sessiondb.Request{Conflict: rules.Strict},
		func(s *sessiondb.Session) error {
			s.Set("later", sessiondb.Value{Data: []byte("1")})
			return nil
		})
	if err != nil {
		t.Error(err)
	}
	record, err := n.storage.driver.Get(t.Context(), proto.NewKey(proto.DefaultTenant, proto.KindSession, made.ID()))
	if err != nil || bytes.Contains(record.Value, []byte("earlier")) {
		t.Errorf("restored session = %q, %v, want none of the earlier changes", record.Value, err)
	}
}
