package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/membership/identity"
	"klatch/internal/module"
	"klatch/internal/testkit"
	"klatch/internal/testkit/moduletest"
	"klatch/module/backup/internal/archive"
	"klatch/proto"
	"klatch/server"
	"klatch/store"
	"klatch/store/memory"
	"klatch/store/sqlite"
)

const maxWait = 30 * time.Second

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start starts a node with the module, and waits until it is ready.
func start(t *testing.T, cfg klatch.Config) *moduletest.Node {
	t.Helper()
	n := moduletest.Start(t, New(), cfg)
	testkit.WaitFor(t, maxWait, "a ready node", n.Ready)
	return n
}

func hasMetric(n *moduletest.Node, line string) bool {
	response := httptest.NewRecorder()
	n.Server.Metrics().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return strings.Contains(response.Body.String(), line+"\n")
}

func TestScheduledBackupsReportSuccessAndFailure(t *testing.T) {
	const problem = `klatch_problem{problem="backup-failed"} `
	const none = "klatch_backup_last_success_timestamp_seconds 0"
	dir := filepath.Join(t.TempDir(), "backups")
	noError(t, os.WriteFile(dir, nil, 0o600))
	n := start(t, klatch.Config{
		Settings: map[string]string{"backup.dir": dir, "backup.every": "1s", "backup.keep": "100"},
	})
	testkit.WaitFor(t, maxWait, "the problem", func() bool { return hasMetric(n, problem+"1") })
	if !hasMetric(n, none) {
		t.Error("the metrics show a backup, want the time 0")
	}
	noError(t, os.Remove(dir))
	testkit.WaitFor(t, maxWait, "the end of the problem", func() bool { return hasMetric(n, problem+"0") })
	if hasMetric(n, none) {
		t.Error("the metrics show no backup, want its time")
	}
	files, err := filepath.Glob(filepath.Join(dir, "*.backup"))
	if err != nil || len(files) == 0 {
		t.Fatalf("backups = %q, %v, want at least one", files, err)
	}
	file, err := os.ReadFile(files[0])
	noError(t, err)
	_, err = archive.Check(bytes.NewReader(file))
	noError(t, err)
}

func TestProblemIsDocumented(t *testing.T) {
	guide, err := os.ReadFile("../../docs/operations/troubleshooting.md")
	noError(t, err)
	if !strings.Contains(string(guide), archive.Failed.Name) {
		t.Errorf("the troubleshooting guide does not mention %s", archive.Failed.Name)
	}
}

// basicDriver opens a store with none of the optional interfaces.
type basicDriver struct{}

func init() {
	store.Register("basic", func(string) (store.Connector, error) { return basicDriver{}, nil })
}

func (basicDriver) Open(context.Context, store.OpenOptions) (store.Conn, error) {
	return struct{ store.Conn }{memory.New(memory.Options{})}, nil
}

func (basicDriver) String() string { return "basic:" }

func TestScheduledBackupsNeedSnapshots(t *testing.T) {
	t.Chdir(t.TempDir())
	_, err := klatch.Open(klatch.Config{
		Application: "default",
		Store:       "basic:", Settings: map[string]string{"backup.dir": "backups"},
		Servers: server.New(server.Options{Modules: []server.Module{New()}}),
	})
	if !errors.Is(err, config.ErrInvalid) || !strings.Contains(err.Error(), "no snapshots") {
		t.Errorf("Open() = %v, want an error about snapshots", err)
	}
}

func TestRouteNeedsTheAdminScopeAndIsAudited(t *testing.T) {
	t.Chdir(t.TempDir())
	scopes := []string{"metrics", "read", "write", "admin", "write:default", "admin:default"}
	var lines []byte
	for i, scope := range scopes {
		token, line, err := access.NewToken(fmt.Sprint("t", i), scope)
		noError(t, err)
		noError(t, os.WriteFile(fmt.Sprint("t", i), []byte(token), 0o600))
		lines = fmt.Appendln(lines, line)
	}
	noError(t, os.WriteFile("tokens", lines, 0o600))
	var log bytes.Buffer
	n := start(t, klatch.Config{
		Settings: map[string]string{"api-tokens": "tokens"}, Logger: slog.New(slog.NewTextHandler(&log, nil)),
	})
	for i, scope := range scopes {
		_, err := n.Run("store", "backup", "-", "--token-file", fmt.Sprint("t", i))
		if allowed := err == nil; allowed != (scope == "admin") {
			t.Errorf("backup with the scope %s = %v, want success only for admin", scope, err)
		}
	}
	noError(t, n.Close())
	if want := "API: GET /v1/store/backup"; !strings.Contains(log.String(), want) {
		t.Errorf("log = %s, want %q in it", &log, want)
	}
}

func TestStoreBackupWithStoreNeedsNoNode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "klatch.db")
	s, err := sqlite.Open(t.Context(), sqlite.Options{Path: path})
	noError(t, err)
	for _, key := range []proto.Key{
		identity.Key(), proto.NewKey("shop", proto.KindDocument, "a"), proto.NewKey("shop", proto.KindDocument, "b"),
	} {
		_, err := s.Put(t.Context(), key, []byte("x"), store.PutOptions{TTL: time.Hour})
		noError(t, err)
	}
	noError(t, s.Close())
	url := "sqlite:" + path
	file := filepath.Join(t.TempDir(), "klatch.backup")
	for target, want := range map[string]string{file: "2 records are in", "-": `"records":2`} {
		out, err := moduletest.Run(t, New(), "store", "backup", "--store", url, target)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("store backup %s = %q, %v, want %s", target, out, err, want)
		}
		if _, err := moduletest.Run(t, New(), "store", "backup", "--store", "basic:", target); err == nil {
			t.Errorf("store backup %s of an unused store = nil, want an error", target)
		}
	}
}

// kindSensitive stands for a kind of another module whose records hold credentials.
const kindSensitive proto.Kind = 'q'

func init() {
	proto.Register(kindSensitive, proto.KindInfo{Name: "sensitive", Warning: "the backup has credentials"})
}

func TestNodeLogsTheWarningOfABackup(t *testing.T) {
	b := new(backups)
	var log bytes.Buffer
	factory := module.Factory(func() module.Module { return b })
	n := moduletest.Start(t, factory, klatch.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
	key := proto.NewKey(proto.DefaultTenant, kindSensitive, "a")
	_, err := b.host.Store.Put(t.Context(), key, []byte("x"), store.PutOptions{TTL: time.Hour})
	noError(t, err)
	noError(t, b.write(t.Context(), io.Discard))
	noError(t, n.Close())
	if want := kindSensitive.Info().Warning; !strings.Contains(log.String(), want) {
		t.Errorf("log = %s, want %q in it", &log, want)
	}
}
