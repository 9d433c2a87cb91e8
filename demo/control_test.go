package demo

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"klatch/internal/testkit"
)

func TestClientAddAndKill(t *testing.T) {
	dir := t.TempDir()
	r := startUp(t, Options{Nodes: 2, Dir: dir})
	if err := r.client().Kill(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	if names := r.names(t); names != "n2" {
		t.Errorf("nodes after Kill = %s, want n2", names)
	}
	for i, want := range []NodeInfo{{Name: "n1", App: r.url(11)}, {Name: "n3", App: r.url(31)}} {
		got, err := r.client().Add(t.Context())
		if err != nil || got.Name != want.Name || got.App != want.App || got.PID == 0 {
			t.Fatalf("Add() number %d = %+v, %v; want %s at %s", i+1, got, err, want.Name, want.App)
		}
	}
	if names := r.names(t); names != "n1 n2 n3" {
		t.Errorf("nodes after Add = %s, want n1 n2 n3", names)
	}
	for _, route := range []string{"n1", "n2", "n3"} {
		if name := servedBy(t, r.url(1), "id~1."+route); name != route {
			t.Errorf("%s's session was served by %s", route, name)
		}
	}
	log, _ := os.ReadFile(filepath.Join(dir, "n1.log"))
	if !strings.Contains(string(log), "n1 joins "+loopback(r.opts.BasePort+23)+"\n") {
		t.Errorf("n1.log = %s, want n2 as the seed", log)
	}
	if said := r.stdout.String(); !strings.Contains(said, "n1 was killed") || strings.Contains(said, "unexpectedly") {
		t.Errorf("output does not report n1 as killed:\n%s", said)
	}
}

func TestAdminAddressSurvivesAnyNode(t *testing.T) {
	r := startUp(t, Options{Nodes: 2, Console: true})
	admin, ok := r.client().Admin(t.Context())
	if !ok || !strings.Contains(r.stdout.String(), "console at "+admin) {
		t.Fatalf("Admin() = %s, %t; want the address in\n%s", admin, ok, r.stdout.String())
	}
	for _, step := range []struct{ kill, want string }{{"n1", "n2"}, {"n2", "n1"}} {
		if err := r.client().Kill(t.Context(), step.kill); err != nil {
			t.Fatal(err)
		}
		for _, url := range []string{admin, r.url(controlPort) + "/console"} {
			if _, got := fetch(t, http.MethodGet, url, "", ""); got != step.want {
				t.Errorf("GET %s after killing %s = %q, want %s", url, step.kill, got, step.want)
			}
		}
		if _, err := r.client().Add(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAddKeepsRestartedNodeThatIsNotReady(t *testing.T) {
	r := startUp(t, Options{Nodes: 1})
	if err := r.client().Kill(t.Context(), "n1"); err != nil {
		t.Fatal(err)
	}
	t.Setenv(faultEnv, "n1=never ready") // like a node without a quorum
	if _, err := r.client().Add(t.Context()); err == nil || !strings.Contains(err.Error(), "n1 is still running") {
		t.Errorf("Add() = %v, want an error that says that n1 is still running", err)
	}
	if got, err := r.client().Add(t.Context()); got.Name != "n2" || err != nil {
		t.Errorf("second Add() = %+v, %v; want n2", got, err)
	}
	if got, want := r.names(t), "n1 n2"; got != want {
		t.Errorf("nodes = %q, want %q", got, want)
	}
}

func TestSupervisorReportsCrashWithoutRestart(t *testing.T) {
	checkExitReport(t, syscall.SIGKILL, "n1 exited unexpectedly (signal: killed); its log is ")
}

func TestSupervisorReportsDrain(t *testing.T) { checkExitReport(t, syscall.SIGTERM, "n1 was drained") }

func checkExitReport(t *testing.T, signal syscall.Signal, want string) {
	r := startUp(t, Options{Nodes: 2})
	nodes, err := r.client().Nodes(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(nodes[0].PID, signal); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, maxWait, func() error {
		if said := r.stdout.String(); !strings.Contains(said, want) {
			return fmt.Errorf("output does not report the exit of n1:\n%s", said)
		}
		return nil
	})
	if names := r.names(t); names != "n2" {
		t.Errorf("nodes = %s, want n2", names)
	}
	if name := servedBy(t, r.url(1), "id~1.n1"); name != "n2" {
		t.Errorf("n1's session served by %q, want n2", name)
	}
}

func TestAddDiscardsNewNodeThatIsNotReady(t *testing.T) {
	t.Setenv(faultEnv, "n2=never ready")
	r := startUp(t, Options{Nodes: 1})
	_, err := r.client().Add(t.Context())
	if err == nil || !strings.Contains(err.Error(), "n2 was not ready within 100ms") {
		t.Errorf("Add() = %v, want a readiness timeout", err)
	}
	testkit.Eventually(t, maxWait, func() error {
		if names := r.names(t); names != "n1" {
			return fmt.Errorf("nodes = %s, want n1", names)
		}
		return nil
	})
	if err := layoutOf(r.opts.BasePort, 2).free(); err != nil {
		t.Errorf("n2's ports are still in use: %v", err)
	}
}

func TestKillUnknownNode(t *testing.T) {
	r := startUp(t, Options{Nodes: 1})
	for _, name := range []string{"n7", "../n1", "a b"} {
		err := r.client().Kill(t.Context(), name)
		if err == nil || !strings.Contains(err.Error(), "running; list the nodes with klatch demo nodes") {
			t.Errorf("Kill(%q) = %v, want no such node", name, err)
		}
	}
	if names := r.names(t); names != "n1" {
		t.Errorf("nodes = %s, want n1", names)
	}
}

func TestControlRejectsCrossOriginRequests(t *testing.T) {
	r := startUp(t, Options{Nodes: 1})
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, r.url(0)+"/nodes", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Origin", "https://evil.example")
	// DNS rebinding: the attacker's hostname resolves to this machine.
	rebound := request.Clone(t.Context())
	rebound.Host = "evil.example"
	rebound.Header.Del("Origin")
	for want, request := range map[int]*http.Request{
		http.StatusForbidden: request, http.StatusMisdirectedRequest: rebound,
	} {
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if names := r.names(t); response.StatusCode != want || names != "n1" {
			t.Errorf("status %d, want %d; the nodes are %s", response.StatusCode, want, names)
		}
	}
}

func TestClientReportsMissingDemo(t *testing.T) {
	base := reserveBase(t)
	err := Client{BasePort: base}.Kill(t.Context(), "n1")
	want := fmt.Sprintf("no demo is running on port %d: start one with klatch demo", base)
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Kill() = %v, want %q", err, want)
	}
}

func TestClientDetectsForeignServer(t *testing.T) {
	for name, handler := range map[string]http.HandlerFunc{
		"page":      func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("<html>")) },
		"not found": http.NotFound,
		"hangs up":  func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			other := httptest.NewServer(handler)
			defer other.Close()
			address, _ := url.Parse(other.URL)
			port, _ := strconv.Atoi(address.Port())
			_, err := Client{BasePort: port}.Nodes(t.Context())
			if err == nil || !strings.Contains(err.Error(), "--base-port") {
				t.Errorf("Nodes() = %v, want an error that mentions --base-port", err)
			}
		})
	}
}

func TestAddAbortsOnShutdown(t *testing.T) {
	t.Setenv(faultEnv, "n2=still starting")
	dir := t.TempDir()
	r := startUp(t, Options{Nodes: 1, Dir: dir})
	added := make(chan error, 1)
	go func() {
		_, err := r.client().Add(t.Context())
		added <- err
	}()
	testkit.Eventually(t, maxWait, func() error {
		log, err := os.ReadFile(filepath.Join(dir, "n2.log"))
		if err == nil && len(log) == 0 {
			err = errors.New("n2 has not begun")
		}
		return err
	})
	r.stop()
	if err := r.wait(t); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	if err := <-added; err == nil {
		t.Error("Add() of a node that never became ready succeeded, want an error")
	}
	expectFree(t, r.opts.BasePort)
}
