package sessions

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
)

// fakeNodes serves one application at several URLs, and counts each GET as two store reads: one single, one batched.
type fakeNodes struct {
	app  fakeApp
	urls string

	mu      sync.Mutex
	gets    [3]int
	visited map[string]map[int]bool // the nodes that have served each session
}

func startFakeNodes(t *testing.T) *fakeNodes {
	f := &fakeNodes{app: fakeApp{sessions: map[string]*fakeSession{}}, visited: map[string]map[int]bool{}}
	var urls []string
	for node := range f.gets {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.serve(node, w, r)
		}))
		t.Cleanup(server.Close)
		urls = append(urls, server.URL)
	}
	f.urls = strings.Join(urls, ",")
	return f
}

func (f *fakeNodes) serve(node int, w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if r.URL.Path == "/metrics" {
		const series = "klatch_store_operations_total{kind=%q,outcome=\"ok\",verb=%q} %d\n"
		for _, verb := range []string{"get", "get_many", "put"} {
			fmt.Fprintf(w, series, "session", verb, f.gets[node])
		}
		fmt.Fprintf(w, series, "node", "get", 7)
		return
	}
	if cookie, err := r.Cookie("klatch"); err == nil {
		id, _, _ := strings.Cut(cookie.Value, "~")
		if f.visited[id] == nil {
			f.visited[id] = map[int]bool{}
		}
		f.visited[id][node] = true
	}
	if r.Method == http.MethodGet {
		f.gets[node]++
	}
	f.app.ServeHTTP(w, r)
}

func (f *fakeNodes) visit(t *testing.T, flags string) (got visitorsResult) {
	t.Helper()
	var stdout bytes.Buffer
	args := strings.Fields("--visitors 6 -t 4 -ci 10 -ts 0 -o json -b " + f.urls + " " + flags)
	failed, err := Main(t.Context(), "test", args, &stdout, io.Discard)
	if err := errors.Join(err, json.Unmarshal(stdout.Bytes(), &got)); err != nil || failed {
		t.Fatalf("Main(%s) = %t, %v, want success: %s", args, failed, err, &stdout)
	}
	return got
}

func TestVisitorsRouting(t *testing.T) {
	for flags, wantMoves := range map[string]bool{"--sticky": false, "": true} {
		f := startFakeNodes(t)
		got := f.visit(t, flags)
		if n := got.Operations[refresh].Count + got.Operations[update].Count; n != 60 || got.All.Count != 60 {
			t.Errorf("%q: measured %d requests, and %d by operation, want 60", flags, got.All.Count, n)
		}
		moves, used := false, map[int]bool{}
		for _, nodes := range f.visited {
			moves = moves || len(nodes) > 1
			maps.Copy(used, nodes)
		}
		if moves != wantMoves || len(used) != 3 || len(f.visited) != 6 || len(f.app.sessions) != 0 {
			t.Errorf("%q: nodes by session = %v, %d sessions left; want 6 sessions on 3 nodes, moves: %t, none left",
				flags, f.visited, len(f.app.sessions), wantMoves)
		}
	}
}

func TestVisitorsCountStoreReadsAfterWarmUp(t *testing.T) {
	f := startFakeNodes(t)
	got := f.visit(t, "-ur 0 --metrics "+f.urls)
	if want := map[string]float64{"session": 2, "node": 0}; !maps.Equal(got.StoreReads, want) {
		t.Errorf("store reads per request = %v, want %v", got.StoreReads, want)
	}
	if gets := f.gets[0] + f.gets[1] + f.gets[2]; gets != 90 {
		t.Errorf("%d requests with the warm-up, want 90", gets)
	}
}

func TestVisitorsCSVIncludesStoreReads(t *testing.T) {
	f := startFakeNodes(t)
	var stdout bytes.Buffer
	args := strings.Fields("--visitors 6 -t 4 -ci 10 -ts 0 -ur 0 -o csv -b " + f.urls + " --metrics " + f.urls)
	if failed, err := Main(t.Context(), "test", args, &stdout, io.Discard); err != nil || failed {
		t.Fatalf("Main() = %t, %v, want success", failed, err)
	}
	rows, err := csv.NewReader(&stdout).ReadAll()
	if err != nil || len(rows) != 4 {
		t.Fatalf("CSV = %q, %v, want four rows", rows, err)
	}
	if last := len(rows[0]) - 1; rows[0][last] != "store reads per request" || rows[1][last] != "2" {
		t.Errorf("CSV = %q, want 2 store reads per request in the last column", rows)
	}
}

func TestVisitorsRejectMetricsWithoutStoreReads(t *testing.T) {
	_, base := startFake(t, nil)
	args := []string{"--visitors", "1", "-ci", "1", "-b", base, "--metrics", base}
	failed, err := Main(t.Context(), "test", args, io.Discard, io.Discard)
	if !failed || !strings.Contains(fmt.Sprint(err), "admin address") {
		t.Errorf("Main() = %t, %v, want a failure that mentions the admin address", failed, err)
	}
}
