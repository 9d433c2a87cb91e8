//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit/testcluster"
)

// A purge invalidates all older cached responses in a scope, such as a tag. Every node must have applied it by the time
// the API acknowledges it.
func TestPurgeReachesAllNodesBeforeAcknowledgment(t *testing.T) {
	t.Parallel()
	var version atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		w.Header().Set("Surrogate-Key", r.URL.Path[1:])
		fmt.Fprint(w, version.Load())
	}))
	t.Cleanup(origin.Close)
	store := testcluster.SQLite(t)
	cluster := testcluster.New(t, 3)
	for _, n := range cluster {
		n.Start("--store", store, "--proxy", n.Proxy, "--origin", origin.URL)
	}
	cluster.WaitHealthy()

	wantEverywhere := func(path string, want int64) {
		t.Helper()
		for _, n := range cluster {
			if got := send(t, http.MethodGet, "http://"+n.Proxy+path, "", ok).body; string(got) != fmt.Sprint(want) {
				t.Fatalf("%s serves version %s of %s, want %d", n.Name, got, path, want)
			}
		}
	}
	wantEverywhere("/red", 0)
	wantEverywhere("/blue", 0)

	const rounds = 60
	slow := 0
	for i := range rounds {
		changed := version.Add(1)
		receipt := purgeTag(t, cluster[i%3], "red")
		if len(receipt.Unconfirmed) > 0 { // the response names nodes that did not confirm in time
			slow++
			continue
		}
		if len(receipt.Acknowledged) != 3 {
			t.Fatalf("purge = %+v, want 3 acknowledgments", receipt)
		}
		wantEverywhere("/red", changed)

		// The purge affects neither later responses nor other tags.
		version.Add(1)
		wantEverywhere("/red", changed)
		wantEverywhere("/blue", 0)
	}
	if slow > rounds/10 {
		t.Errorf("%d of %d purges were not confirmed by all nodes; want only a few", slow, rounds)
	}

	cluster[1].Kill()
	cluster[1].Restart()
	cluster[1].WaitReady()
	if got := purgeTag(t, cluster[1], "red").Epoch; got != rounds+1 {
		t.Errorf("a purge after a restart has epoch %d, want %d", got, rounds+1)
	}
}

// purgeReceipt is the response body of POST /v1/purge.
type purgeReceipt struct {
	Epoch                     int `json:",string"`
	Acknowledged, Unconfirmed []string
}

func purgeTag(t *testing.T, n *testcluster.Node, tag string) purgeReceipt {
	t.Helper()
	response := send(t, http.MethodPost, "http://"+n.Admin+"/v1/purge", fmt.Sprintf(`{"tags":[%q]}`, tag), ok)
	var receipt purgeReceipt
	if err := json.Unmarshal(response.body, &receipt); err != nil {
		t.Fatal(err)
	}
	return receipt
}
