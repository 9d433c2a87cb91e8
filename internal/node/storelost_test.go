package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sessiondb"
	"klatch/internal/storage/identity"
	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/store"
)

func readyAt(t *testing.T, dir string) *Node {
	t.Helper()
	n, err := startAt(t, "n1", dir, zap.NewNop(), nil)
	noError(t, err)
	awaitState(t, n, "ready")
	return n
}

func TestNodeStartsEmptyAfterItsDirectoryWasDeleted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "klatch-data")
	noError(t, readyAt(t, dir).stop(t.Context()))
	noError(t, os.RemoveAll(dir))
	readyAt(t, dir)
}

func TestNodeFollowsAFileWithSessionsButNotAnEmptyOne(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	dir, full, empty := t.TempDir(), t.TempDir(), t.TempDir()
	n := readyAt(t, dir)
	other := readyAt(t, full)
	made, err := other.Sessions().Create(t.Context(), sessiondb.Draft{})
	noError(t, errors.Join(err, other.stop(t.Context()), readyAt(t, empty).stop(t.Context())))

	noError(t, os.Rename(filepath.Join(empty, "klatch.db"), filepath.Join(dir, "klatch.db")))
	awaitState(t, n, "store-lost")
	noError(t, os.Rename(filepath.Join(full, "klatch.db"), filepath.Join(dir, "klatch.db")))
	<-n.StoreReplaced()
	_ = n.stop(t.Context()) // cannot deregister from the old file
	if _, err := readyAt(t, dir).Sessions().Load(t.Context(), made.ID(), sessiondb.LoadOptions{}); err != nil {
		t.Errorf("Load(session of the new file) = %v, want nil", err)
	}
}

func TestMissInEmptiedStoreIsNotReportedAsNotFound(t *testing.T) {
	n := readyAt(t, t.TempDir())
	noError(t, n.store.Delete(t.Context(), identity.Key(), store.Any))
	misses := n.storage.identity.ConfirmMisses(n.storage.observed)
	key := identity.Key()
	key.Kind = 's'
	if _, err := misses.Get(t.Context(), key); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get = %v, want ErrUnavailable", err)
	}
}

func TestTenantLookupDoesNotWaitForALostStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := makeRig(t, 1, netsim.Options{Seed: anySeed})
		n := r.nodes[0]
		n.faults.disconnect(false)
		n.start()
		tenants := n.running().tenants
		tenants.paused = func() bool { return true }
		began := time.Now()
		_, err := tenants.ByHost("localhost")
		if waited := time.Since(began); !errors.Is(err, store.ErrUnavailable) || waited > 0 {
			t.Errorf("ByHost() = %v after %v, want ErrUnavailable at once", err, waited)
		}
	})
}
