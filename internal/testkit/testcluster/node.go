package testcluster

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"

	"klatch/internal/testkit/cmdline"
)

// Node is a server that can be started repeatedly. [New] sets its fields, and a test may change them before each start.
type Node struct {
	*Process // the latest run; nil before the first
	Options

	// The node's addresses, as host:port. It serves Proxy if it has an --origin, and Redis if the test passes the
	// address to --redis.
	API, Admin, App, Gossip, Proxy, Redis string

	Program    string   // defaults to bin/klatch
	Wrapper    []string // a command that executes Program, such as taskset -c 0
	SecretFile string   // common to the cluster; if empty, the node looks for its own
	Token      string   // for requests to Admin, if the node has --api-tokens
	Dir        string   // working directory
	Env        []string // added to the test's environment
	Stderr     *os.File // if set, receives the log instead of LogFile

	t       testing.TB
	cluster Cluster
	flags   []string // of the latest start
}

// Start runs klatch serve without waiting for it. The flags override the node's fields and these defaults: the node
// joins the first node of its cluster, and drains quickly.
func (n *Node) Start(flags ...string) {
	n.t.Helper()
	cmd := n.serveCommand(flags)
	if n.Process == nil {
		// Registering this in New would stop the nodes after a database that the test started in between.
		n.t.Cleanup(n.cleanup)
	} else {
		Cluster{n}.Stop()
		n.checkLog()
	}
	n.flags = flags
	n.Process = start(n.t, cmd, n.Options)
}

// Restart starts the node with the same flags as before. If it is still running, it is stopped first.
func (n *Node) Restart() {
	n.t.Helper()
	n.Start(n.flags...)
}

func (n *Node) serveCommand(flags []string) *exec.Cmd {
	n.t.Helper()
	args := []string{
		"serve", "--name", n.Name, "--http", n.API, "--admin", n.Admin, "--app", n.App, "--gossip", n.Gossip,
		"--drain-grace", "100ms",
	}
	if !hasFlag(flags, "--join") {
		args = append(args, "--join", n.cluster[0].Gossip)
	}
	if hasFlag(flags, "--origin") {
		args = append(args, "--proxy", n.Proxy)
	}
	cmd := n.Command(cmdline.Override(append(args, flags...))...)
	if n.Stderr != nil {
		cmd.Stderr = n.Stderr
	}
	return cmd
}

func hasFlag(args []string, flag string) bool {
	return slices.ContainsFunc(args, func(arg string) bool { return arg == flag || strings.HasPrefix(arg, flag+"=") })
}

// Command returns a klatch command with the node's program, directory and environment.
func (n *Node) Command(args ...string) *exec.Cmd {
	n.t.Helper()
	program := n.Program
	if program == "" {
		program = Binary(n.t, "klatch")
	}
	words := slices.Concat(n.Wrapper, []string{program}, args)
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Dir = n.Dir
	cmd.Env = append(cmd.Environ(), n.Env...)
	if n.SecretFile != "" {
		cmd.Env = append(cmd.Env, "KLATCH_SECRET_FILE="+n.SecretFile)
	}
	return cmd
}

// Run runs a klatch command in the node's namespace, and returns its output. The command must succeed.
func (n *Node) Run(args ...string) string {
	n.t.Helper()
	p := start(n.t, n.Command(args...), Options{Namespace: n.Namespace})
	if err := p.Wait(); err != nil {
		n.t.Fatalf("klatch %s: %v\n%s", strings.Join(args, " "), err, p.Log())
	}
	return p.Log()
}

func (n *Node) cleanup() {
	n.cluster.Stop()
	if n.Process != nil {
		n.checkLog()
		n.showLogIfFailed()
	}
}

func (n *Node) checkLog() {
	log := n.Log()
	for _, symptom := range []string{"panic:", "DATA RACE"} {
		if i := strings.Index(log, symptom); i >= 0 {
			n.t.Errorf("%s logged:\n%.*s", n.Name, logTail, log[i:])
		}
	}
}

// Ready returns nil if the node passes its readiness check.
func (n *Node) Ready() error {
	_, err := Get(n.API, "/readyz", "")
	return err
}

// WaitReady waits until the node passes its readiness check.
func (n *Node) WaitReady() {
	n.t.Helper()
	n.WaitUntil(n.Ready)
}

// WaitMembers waits until the node sees the given number of ready members, including itself.
func (n *Node) WaitMembers(want int) {
	n.t.Helper()
	n.WaitUntil(func() error {
		body, err := Get(n.Admin, "/v1/cluster", n.Token)
		if err != nil {
			return err
		}
		var cluster struct {
			Members []struct{ Name, State string }
		}
		if err := json.Unmarshal(body, &cluster); err != nil {
			return err
		}
		ready := 0
		for _, member := range cluster.Members {
			if member.State == "ready" {
				ready++
			}
		}
		if ready != want {
			return fmt.Errorf("%s sees %d ready members, want %d: %v", n.Name, ready, want, cluster.Members)
		}
		return nil
	})
}

// WaitInSync waits until the node is in sync with all other members. Until then, it revalidates every read against the
// store.
func (n *Node) WaitInSync() {
	n.t.Helper()
	n.WaitUntil(func() error {
		if n.Metric("klatch_bus_in_sync") != 1 {
			return fmt.Errorf("%s is not in sync", n.Name)
		}
		return nil
	})
}

// Metrics returns the output of /metrics.
func (n *Node) Metrics() string {
	n.t.Helper()
	body, err := Get(n.Admin, "/metrics", n.Token)
	if err != nil {
		n.t.Fatal(err)
	}
	return string(body)
}

// Metric returns the sum of a metric's series that have all the given labels, such as `result="hit"`. It returns 0 if
// there are none.
func (n *Node) Metric(name string, labels ...string) float64 {
	n.t.Helper()
	return Metric(n.t, n.Metrics(), name, labels...)
}

// Metric is like [Node.Metric] for any output of /metrics.
func Metric(t testing.TB, metrics, name string, labels ...string) (sum float64) {
	t.Helper()
	for line := range strings.SplitSeq(metrics, "\n") {
		if !strings.HasPrefix(line, name+"{") && !strings.HasPrefix(line, name+" ") {
			continue
		}
		if slices.ContainsFunc(labels, func(label string) bool { return !strings.Contains(line, label) }) {
			continue
		}
		value, err := strconv.ParseFloat(line[strings.LastIndexByte(line, ' ')+1:], 64)
		if err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		sum += value
	}
	return sum
}

// client keeps its connections, so that it still reaches a node that has no file descriptors left.
var client = &http.Client{Transport: &http.Transport{DialContext: Dial}, Timeout: Timeout}

// Get returns the body of a response, whose status must be 200. The token may be empty.
func Get(address, path, token string) ([]byte, error) {
	request, err := http.NewRequest(http.MethodGet, "http://"+address+path, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Klatch-Client", "test")
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("GET %s%s: %s: %s", address, path, response.Status, body)
	}
	return body, err
}

// PeakMemory returns the highest resident memory of the node since the last call, in bytes. It needs Linux.
func (n *Node) PeakMemory() int {
	n.t.Helper()
	dir := fmt.Sprintf("/proc/%d/", n.PID())
	status, _ := os.ReadFile(dir + "status") // a missing file fails to parse
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	var kib int
	if _, err := fmt.Sscan(peak, &kib); err != nil {
		n.t.Fatalf("cannot read the peak memory of %s, which may have exited: %v", n.Name, err)
	}
	if err := os.WriteFile(dir+"clear_refs", []byte("5"), 0); err != nil {
		n.t.Fatalf("cannot reset the peak memory of %s: %v", n.Name, err)
	}
	return kib << 10
}
