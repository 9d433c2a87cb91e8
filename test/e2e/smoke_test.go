//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// The tests in this file are part of the gate, so they must pass on a machine of any speed.

func TestSmokeKillBehindHAProxy(t *testing.T) { testKilledNode(t, "haproxy", "non-sticky") }

// redis-py finds a node through Sentinel, and uses a transaction and a lock, which it releases with a Lua script.
func TestSmokeRedisClient(t *testing.T) {
	n := newNodes(t, 1)[0]
	n.startOn(testcluster.SQLite(t), "--redis", n.Redis)
	n.WaitReady()

	port := testcluster.Port(n.Redis)
	client := exec.Command("/usr/bin/python3", "../redis/apps/scenarios/scenarios.py", "sentinel")
	client.Env = append(client.Environ(), "SENTINELS="+port)
	client.Stdin = strings.NewReader(fmt.Sprintln("key", port, port))
	if got := testcluster.Output(t, client); got != "ok\n" {
		t.Errorf("redis-py printed %q, want ok", got)
	}
}

func TestSmokeProxyCachesUntilPurge(t *testing.T) {
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Surrogate-Key", "page")
		fmt.Fprint(w, "fetch ", fetches.Add(1))
	}))
	t.Cleanup(origin.Close)
	n := startNodes(t, 1, "--origin", origin.URL)[0]
	wantPage := func(want string) {
		t.Helper()
		if got := send(t, http.MethodGet, "http://"+n.Proxy+"/page", "", ok).body; string(got) != want {
			t.Errorf("GET /page = %q, want %q", got, want)
		}
	}

	wantPage("fetch 1")
	wantPage("fetch 1")
	purgeTag(t, n.Node, "page")
	wantPage("fetch 2")
}
