package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/storage/backup"
	"klatch/internal/telemetry/health"
	"klatch/store"
)

func TestScheduledBackupsReportSuccessAndFailure(t *testing.T) {
	cfg, dir := valid(), filepath.Join(t.TempDir(), "backups")
	cfg.Backup = config.BackupConfig{Dir: dir, Every: time.Second, Keep: 100}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	n, err := Start(t.Context(), cfg, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.stop(t.Context()) })
	none := func() bool {
		text := n.send(t, "admin", "localhost", "GET", "/metrics", "").text
		return strings.Contains(text, "klatch_backup_last_success_timestamp_seconds 0\n")
	}
	if awaitProblem(t, n, health.BackupFailed, true); !none() {
		t.Error("the metrics show a backup, want the time 0")
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if awaitProblem(t, n, health.BackupFailed, false); none() {
		t.Error("the metrics show no backup, want its time")
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.backup"))
	if err != nil || len(files) == 0 {
		t.Fatalf("backups = %q, %v, want at least one", files, err)
	}
	file, err := os.Open(files[0])
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := backup.Check(file); err != nil {
		t.Error(err)
	}
}

func TestScheduledBackupsNeedAStoreThatListsItsRecords(t *testing.T) {
	n := &Node{engine: engine{config: new(valid())}, store: struct{ store.Conn }{}}
	n.config.Backup.Dir = t.TempDir()
	if err := n.scheduleBackups(); !errors.Is(err, config.ErrInvalid) {
		t.Errorf("scheduleBackups() = %v, want %v", err, config.ErrInvalid)
	}
}
