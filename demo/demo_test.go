package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"klatch/internal/testkit"
)

func TestRunPrintsAddressesAndCleansUp(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	r := startUp(t, Options{Nodes: 3, Redis: true})
	text := r.stdout.String()
	if first, _, _ := strings.Cut(text, "\n"); !strings.Contains(first, r.url(2)) {
		t.Errorf("the first line is %q, want the address of the casino", first)
	}
	for _, part := range []string{
		r.url(1), r.url(2), r.url(10), r.url(21), r.url(32), "bench sessions -b " + r.url(2),
		"demo kill n3", "demo add", "--base-port", "n1.log",
	} {
		if !strings.Contains(text, part) {
			t.Errorf("no %q in\n%s", part, text)
		}
	}
	for offset := 1; offset <= 2; offset++ {
		status, name := fetch(t, http.MethodPost, r.url(offset)+"/app", "", "")
		if status != http.StatusOK || !strings.HasPrefix(name, "n") {
			t.Errorf("balancer %d: status %d, %q", offset, status, name)
		}
	}
	http.DefaultClient.CloseIdleConnections()
	r.stop()
	if err := r.wait(t); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	expectFree(t, r.opts.BasePort)
	if left, err := os.ReadDir(os.Getenv("TMPDIR")); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}

func TestRunJSONOutput(t *testing.T) {
	r := startUp(t, Options{Nodes: 2, JSON: true, Redis: true})
	if _, err := r.client().Add(t.Context()); err != nil {
		t.Fatal(err)
	}
	r.stop()
	if err := r.wait(t); err != nil {
		t.Fatal(err)
	}
	var line struct {
		Sticky, Nonsticky string
		Nodes             []NodeInfo
	}
	err := json.Unmarshal([]byte(r.stdout.String()), &line)
	if err != nil || strings.Count(r.stdout.String(), "\n") != 1 {
		t.Fatalf("%v: %q", err, r.stdout.String())
	}
	if line.Sticky != r.url(1) || line.Nonsticky != r.url(2) || len(line.Nodes) != 2 {
		t.Errorf("output = %+v, want both balancers and 2 nodes", line)
	}
	second := line.Nodes[1]
	want := NodeInfo{
		Name: "n2", PID: second.PID, API: r.url(20), App: r.url(21), Admin: r.url(22),
		Gossip: loopback(r.opts.BasePort + 23), Redis: loopback(r.opts.BasePort + 24),
	}
	if second != want || second.PID == 0 {
		t.Errorf("got %+v, want %+v", second, want)
	}
	if !strings.Contains(r.stderr.String(), "n3 has joined") {
		t.Errorf("stderr = %q, want it to report that n3 joined", r.stderr.String())
	}
}

func TestRunKeepsExplicitDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "demo")
	r := startUp(t, Options{Nodes: 1, Dir: dir})
	r.stop()
	if err := r.wait(t); err != nil {
		t.Fatal(err)
	}
	log, err := os.ReadFile(filepath.Join(dir, "n1.log"))
	if err != nil || !strings.Contains(string(log), "n1 drains") {
		t.Errorf("the log is %q, %v: want the node to have begun to drain", log, err)
	}
}

func TestRunDetectsPortConflictEarly(t *testing.T) {
	for name, c := range map[string]struct {
		network string
		offset  int
	}{
		"control": {"tcp", 0}, "balancer": {"tcp", 2}, "node's API": {"tcp", 20}, "node's gossip by UDP": {"udp", 13},
	} {
		t.Run(name, func(t *testing.T) {
			base := reserveBase(t)
			port := base + c.offset
			if c.network == "tcp" {
				socket, err := net.Listen("tcp", loopback(port))
				if err != nil {
					t.Fatal(err)
				}
				defer socket.Close()
			} else {
				socket, err := net.ListenPacket("udp", loopback(port))
				if err != nil {
					t.Fatal(err)
				}
				defer socket.Close()
			}
			dir := t.TempDir()
			err := startRun(t, Options{BasePort: base, Dir: dir}).wait(t)
			if err == nil || !strings.Contains(err.Error(), "port "+strconv.Itoa(port)+" is in use") ||
				!strings.Contains(err.Error(), "--base-port") {
				t.Errorf("Run() = %v, want a port-in-use error that mentions --base-port", err)
			}
			if started, _ := filepath.Glob(filepath.Join(dir, "*.log")); len(started) > 0 {
				t.Errorf("node logs = %v, want none", started)
			}
		})
	}
}

func TestRunRejectsInvalidOptions(t *testing.T) {
	for says, opts := range map[string]Options{
		"--nodes -1":                {Nodes: -1},
		"--nodes 65":                {Nodes: 65},
		"--base-port -5":            {BasePort: -5},
		"--base-port 65000":         {BasePort: 65000},
		"--dir":                     {Dir: "/dev/null/demo"},
		"create the cluster secret": {Dir: "/dev/fd"},
		"start n1":                  {Binary: "/no/such/klatch"},
	} {
		err := startRun(t, opts).wait(t)
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v: got %v, want one line with %q", opts, err, says)
		}
	}
}

func TestRunFailsOnReadinessTimeout(t *testing.T) {
	t.Setenv(faultEnv, "n2=never ready")
	r := startRun(t, Options{})
	err := r.wait(t)
	if err == nil || !strings.Contains(err.Error(), "n2 was not ready within 100ms") ||
		!strings.Contains(err.Error(), "n2 joins") {
		t.Errorf("Run() = %v; want the node, the time and the end of its log", err)
	}
	expectFree(t, r.opts.BasePort)
}

func TestRunFailsOnEarlyNodeExit(t *testing.T) {
	t.Setenv(faultEnv, "n1=dies")
	r := startRun(t, Options{})
	err := r.wait(t)
	if err == nil || !strings.Contains(err.Error(), "n1 exited before it was ready (exit status 1)") ||
		!strings.Contains(err.Error(), "the disk is full") {
		t.Errorf("Run() = %v, want n1's exit status and log tail", err)
	}
	expectFree(t, r.opts.BasePort)
}

func TestRunCanceledDuringStartup(t *testing.T) {
	t.Setenv(faultEnv, "n1=still starting")
	dir := t.TempDir()
	r := startRun(t, Options{Dir: dir})
	testkit.Eventually(t, maxWait, func() error {
		log, err := os.ReadFile(filepath.Join(dir, "n2.log"))
		if err == nil && len(log) == 0 {
			err = fmt.Errorf("n2 has not begun")
		}
		return err
	})
	r.stop()
	if err := r.wait(t); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	expectFree(t, r.opts.BasePort)
}

func TestRunKillsHungNode(t *testing.T) {
	t.Setenv(faultEnv, "n2=hangs")
	r := startUp(t, Options{StopWait: time.Second})
	r.stop()
	if err := r.wait(t); err == nil || !strings.Contains(err.Error(), "n2 did not exit within 1s") {
		t.Errorf("Run() = %v, want a shutdown timeout for n2", err)
	}
	expectFree(t, r.opts.BasePort)
}

func TestRunReportsFailedDrain(t *testing.T) {
	t.Setenv(faultEnv, "n2=drains badly")
	r := startUp(t, Options{})
	r.stop()
	if err := r.wait(t); err != nil {
		t.Errorf("Run() = %v, want nil", err)
	}
	if said := r.stdout.String(); !strings.Contains(said, "n2 exited with an error (exit status 1)") ||
		!strings.Contains(said, "the store did not close") {
		t.Errorf("output lacks n2's exit status or log tail:\n%s", said)
	}
}

func TestDuringStopsClusterAfterUse(t *testing.T) {
	var said printed
	base := reserveBase(t)
	dir := t.TempDir()
	failure := errors.New("the use has failed")
	opts := Options{
		Nodes: 2, BasePort: base, Dir: dir, Stderr: &said,
		Store: "memory:", Settings: []string{"--session.mode", "sticky"},
	}
	err := During(t.Context(), opts, func(c Cluster) error {
		for _, balancer := range []string{c.Sticky, c.Nonsticky} {
			status, name := fetch(t, http.MethodPost, balancer+"/app", "", "")
			if status != http.StatusOK || !strings.HasPrefix(name, "n") {
				t.Errorf("%s: status %d, %q", balancer, status, name)
			}
		}
		return failure
	})
	http.DefaultClient.CloseIdleConnections()
	if !errors.Is(err, failure) || said.String() != "" {
		t.Errorf("During() = %v with output %q; want use's error and no output", err, said.String())
	}
	log, err := os.ReadFile(filepath.Join(dir, "n2.log"))
	if err != nil || !strings.Contains(string(log), `store "memory:", mode "sticky"`) ||
		!strings.Contains(string(log), "n2 drains") {
		t.Errorf("the log is %q, %v", log, err)
	}
	expectFree(t, base)
}

func TestKeepChartsPollsConsoleAndSuccessor(t *testing.T) {
	admins := newPool(time.Hour)
	defer admins.close()
	ctx, cancel := context.WithTimeout(t.Context(), maxWait)
	defer cancel()
	var polled [2]atomic.Bool
	for i := range polled {
		node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			polled[i].Store(r.URL.Path == "/v1/overview")
			if polled[0].Load() && polled[1].Load() {
				cancel()
			}
		}))
		t.Cleanup(node.Close)
		if err := admins.add(nodeName(i+1), node.URL); err != nil {
			t.Fatal(err)
		}
	}
	keepCharts(ctx, admins)
	if !polled[0].Load() || !polled[1].Load() {
		t.Errorf("polled n1: %t, n2: %t; want both", polled[0].Load(), polled[1].Load())
	}
}
