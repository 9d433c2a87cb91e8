package node

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ncruces/go-sqlite3"
	"go.uber.org/zap"

	"klatch/internal/telemetry/health"
	"klatch/internal/testkit/disktest"
)

// timedReply is a node's response to one request.
type timedReply struct {
	status int
	body   string
	retry  string // the Retry-After header
	took   time.Duration
}

func (n *Node) request(t *testing.T, method, path, body string) timedReply {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, "http://"+n.Address("admin")+path,
		strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	began := time.Now()
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return timedReply{response.StatusCode, string(text), response.Header.Get("Retry-After"), time.Since(began)}
}

// awaitProblem waits until /readyz reports the named store problem, or none if name is empty.
func (n *Node) awaitProblem(t *testing.T, name, text string) (took time.Duration) {
	t.Helper()
	for began := time.Now(); ; time.Sleep(time.Millisecond) {
		got := n.request(t, http.MethodGet, "/readyz", "")
		found := strings.Contains(got.body, `"name":"store-`)
		if got.status == http.StatusOK && found == (name != "") && strings.Contains(got.body, name) &&
			strings.Contains(got.body, text) {
			return time.Since(began)
		}
		if time.Since(began) > 30*time.Second {
			t.Fatalf("/readyz: %+v; want the problem %q with %q", got, name, text)
		}
	}
}

func TestFullDiskIsReportedAndFailsWritesFast(t *testing.T) {
	disktest.Run(t, func(t *testing.T, disk string) {
		config := valid()
		config.Store, config.SecretFile = "sqlite:"+filepath.Join(disk, "klatch.db"), filepath.Join(t.TempDir(),
			"secret")
		n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = n.Close() }()
		awaitState(t, n, "ready")
		created := n.request(t, http.MethodPost, "/v1/sessions", `{"attributes":{"cart":"book"}}`)
		var session struct{ ID string }
		if err := json.Unmarshal([]byte(created.body), &session); err != nil || created.status != http.StatusCreated {
			t.Fatalf("create session = %+v, %v, want 201", created, err)
		}
		path := "/v1/sessions/" + session.ID

		release := disktest.Fill(t, disk)
		for i, change := range [][3]string{
			{http.MethodPost, "/v1/sessions", "{}"}, {http.MethodPatch, path, `{"cart":"pen"}`},
			{http.MethodDelete, path, ""},
		} {
			got := n.request(t, change[0], change[1], change[2])
			if got.status != http.StatusServiceUnavailable || got.retry == "" || !strings.Contains(got.body,
				"the disk of the store is full") || strings.Contains(got.body, "outcome-unknown") {
				t.Errorf("%s on a full disk = %+v, want 503 with Retry-After", change[0], got)
			}
			t.Logf("%s was refused after %s", change[0], got.took)
			if i == 0 {
				t.Logf("/readyz showed it after %s",
					n.awaitProblem(t, "store-read-only", "the disk of the store is full"))
			}
		}
		if got := n.request(t, http.MethodGet, path+"?consistency=latest", ""); got.status != http.StatusOK ||
			!strings.Contains(got.body, "book") {
			t.Errorf("GET on a full disk = %+v, want 200", got)
		}

		release()
		t.Logf("/readyz was right %s after the disk had room", n.awaitProblem(t, "", ""))
		if got := n.request(t, http.MethodPatch, path, `{"cart":"pen"}`); got.status != http.StatusOK {
			t.Errorf("PATCH after freeing space = %+v, want 200", got)
		}
	})
}

// Another program may hold a lock on the store file for a long time, for example to copy it.
func TestLockedStoreFileFailsWritesFastAndServesReads(t *testing.T) {
	file := filepath.Join(t.TempDir(), "klatch.db")
	config := valid()
	config.Store = "sqlite:" + file
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = n.Close() }()
	awaitState(t, n, "ready")
	other, err := sqlite3.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	if err := other.BusyTimeout(time.Minute); err != nil { // the node writes in the background
		t.Fatal(err)
	}
	if err := other.Exec("BEGIN IMMEDIATE"); err != nil {
		t.Fatal(err)
	}

	t.Logf("/readyz showed it after %s", n.awaitProblem(t, "store-read-only", "locked"))
	got := n.request(t, http.MethodPost, "/v1/sessions", "{}")
	if got.status != http.StatusServiceUnavailable || got.retry == "" {
		t.Errorf("POST = %+v, want 503 with Retry-After", got)
	}
	t.Logf("a change was refused after %s", got.took)
	if got := n.request(t, http.MethodGet, "/v1/sessions/"+strings.Repeat("a", 27),
		""); got.status != http.StatusNotFound {
		t.Errorf("GET = %+v, want 404", got)
	}

	if err := other.Exec("ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	t.Logf("/readyz was right %s after the file was free", n.awaitProblem(t, "", ""))
	if got := n.request(t, http.MethodPost, "/v1/sessions", "{}"); got.status != http.StatusCreated {
		t.Errorf("POST after unlocking = %+v, want 201", got)
	}
}

func TestStoreOnNetworkFileSystemIsReported(t *testing.T) {
	disktest.Run(t, func(t *testing.T, dir string) {
		disktest.MountRemote(t, dir)
		config := valid()
		config.Store = "sqlite:" + filepath.Join(dir, "klatch.db")
		problems := health.New(zap.NewNop())
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		d := &storeDisk{config: &config, problems: problems}
		d.watch(ended)
		if now := problems.Now(); len(now) != 1 || now[0].Kind != health.NetworkFile ||
			!strings.Contains(now[0].Text, "fuse.sshfs") {
			t.Errorf("problems = %+v, want only the network file system", now)
		}
	})
}
