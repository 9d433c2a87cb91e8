package node

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/ncruces/go-sqlite3"
	"go.uber.org/zap"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/telemetry/health"
	"klatch/proto"
)

// With every record except the tenants corrupted on disk, a node must still start and accept logins.
func TestStartToleratesCorruptRecords(t *testing.T) {
	dir := t.TempDir()
	first, err := startAt(t, "n1", dir, zap.NewNop(), nil)
	if err != nil {
		t.Fatal(err)
	}
	awaitState(t, first, "ready")
	old, err := first.Sessions().Create(t.Context(), sessiondb.Draft{User: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := first.purges.Purge(t.Context(), proto.DefaultTenant, "page"); err != nil {
		t.Fatal(err)
	}
	if err := first.Close(); err != nil {
		t.Fatal(err)
	}
	file, err := sqlite3.Open(filepath.Join(dir, "klatch.db"))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(file.Exec("UPDATE records SET value = zeroblob(9), sum = sum + 1 WHERE key NOT LIKE '%/t/%'"),
		file.Close()); err != nil {
		t.Fatal(err)
	}

	second, err := startAt(t, "n2", dir, zap.NewNop(), nil)
	if err != nil {
		t.Fatal(err)
	}
	awaitState(t, second, "ready")
	if _, err := second.Sessions().Load(t.Context(), old.ID(), sessiondb.LoadOptions{}); !errors.Is(err,
		rules.ErrCorrupt) {
		t.Errorf("Load(old session) = %v, want ErrCorrupt", err)
	}
	if _, err := second.Sessions().Create(t.Context(), sessiondb.Draft{User: "ann"}); err != nil {
		t.Errorf("Create() = %v, want nil", err)
	}
	if devices, err := users.Of(second.Sessions().Scope).Devices(t.Context(), "ann"); err != nil || len(devices) != 1 {
		t.Errorf("%d devices, %v, want the new one", len(devices), err)
	}
	before, err := second.purges.Latest(t.Context(), proto.DefaultTenant)
	if err != nil || second.purges.Alive(proto.DefaultTenant, 1, "other") {
		t.Errorf("Latest() = %d, %v, want no error and older pages purged", before, err)
	}
	if _, err := second.purges.Purge(t.Context(), proto.DefaultTenant, "page"); err != nil {
		t.Errorf("Purge() = %v, want nil", err)
	}
	if !second.problems.Has(health.StoreCorrupt) {
		t.Error("the node does not report store-corrupt")
	}
}
