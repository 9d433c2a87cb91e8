//go:build e2e

package e2e

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// withFiles starts n nodes that read the same cluster secret from separate files.
func withFiles(t *testing.T, n int, secret string) (all nodes, files []string) {
	t.Helper()
	store := testcluster.SQLite(t)
	all = newNodes(t, n)
	for _, node := range all {
		file := filepath.Join(t.TempDir(), "cluster.secret")
		if err := os.WriteFile(file, []byte("# the first\n"+secret+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
		node.startOn(store, "--secret-file", file)
	}
	all.waitHealthy()
	return all, files
}

// keyring returns the secret fingerprints of each node.
func (n *node) keyring() (secrets [][]string) {
	n.t.Helper()
	code, stdout, stderr := n.command("keyring", "list", "-o", "json")
	var reply struct {
		Nodes []struct{ Secrets []string }
	}
	if err := json.Unmarshal([]byte(stdout), &reply); code != 0 || err != nil || len(reply.Nodes) == 0 {
		n.t.Fatalf("exit code %d, %v: %s%s", code, err, stdout, stderr)
	}
	for _, node := range reply.Nodes {
		secrets = append(secrets, node.Secrets)
	}
	return secrets
}

func TestSecretRotatesWithoutDowntime(t *testing.T) {
	t.Parallel()
	secret := func(digit string) string { return base64.StdEncoding.EncodeToString([]byte(strings.Repeat(digit, 32))) }
	old, fresh := secret("1"), secret("2")
	cluster, files := withFiles(t, 3, old)
	a, b, c := cluster[0], cluster[1], cluster[2]
	must := func(args ...string) {
		t.Helper()
		if code, stdout, stderr := a.command(args...); code != 0 {
			t.Fatalf("%v: exit code %d: %s%s", args, code, stdout, stderr)
		}
	}
	refused := func(why string, args ...string) {
		t.Helper()
		code, _, stderr := a.command(args...)
		if code != 1 || !strings.Contains(stderr, why) || strings.Count(stderr, "\n") != 1 {
			t.Errorf("%v: exit code %d, want a refusal with %q: %s", args, code, why, stderr)
		}
	}

	path, _ := a.create(`{"x":0}`)
	var updates loadgen.Recorder
	stop := startLoad(t, loadgen.Workload{Clients: 1, Do: func(_, i int) { b.update(path, i, &updates) }})
	first := a.keyring()[0][0]
	file := filepath.Join(t.TempDir(), "new.secret")
	if err := os.WriteFile(file, []byte(fresh+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	must("keyring", "install", file)
	second := a.keyring()[1][1]
	c.Kill()
	refused("n3", "keyring", "use", second) // this step needs every node, and n3 is down
	c.Restart()
	cluster.waitHealthy()
	must("keyring", "use", second[:8])
	refused("uses this secret", "keyring", "remove", second)
	must("keyring", "remove", first)
	for i, secrets := range c.keyring() {
		if !slices.Equal(secrets, []string{second}) {
			t.Errorf("node %d has the secrets %v", i+1, secrets)
		}
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil || !strings.Contains(string(text), fresh) || strings.Contains(string(text), old) {
			t.Errorf("%v: %s", err, text)
		}
	}
	stop()
	wantNoFailures(t, "update during the rotation", &updates)

	// A node with the old secret must exit within 5 s with a clear error. Its peers must count the rejected messages
	// but log only one line.
	outsider := newNodes(t, 4)[3]
	if err := os.WriteFile(file, []byte(old), 0o600); err != nil {
		t.Fatal(err)
	}
	begun := time.Now()
	code, _, stderr := klatch(t, t.TempDir(), nil, "serve", "--name", "n4", "--http", outsider.API,
		"--admin", outsider.Admin,
		"--gossip", outsider.Gossip, "--join", a.Gossip, "--store", "memory:", "--secret-file", file)
	took := time.Since(begun)
	if code != 1 || took > 5*time.Second || !strings.Contains(stderr, "has a different secret") ||
		!strings.Contains(stderr, "copy the secret file") {
		t.Errorf("the node with the old secret exited after %v with code %d: %s", took, code, stderr)
	}
	if n := a.counter("klatch_bus_rejected_total", `reason="key"`); n == 0 {
		t.Error("the refused node is not counted")
	}
	if log := a.Log(); strings.Count(log, "refused a message from a node that is not a member") != 1 {
		t.Errorf("want one log line about the refused node:\n%s", log)
	}
}

func TestSIGHUPReloadsFiles(t *testing.T) {
	t.Parallel()
	all, files := withFiles(t, 1, secret.New().Encode()) // cleanup checks that the node exits with code 0
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(files[0], append(text, secret.New().Encode()...), 0o600); err != nil {
		t.Fatal(err)
	}
	all[0].Signal(syscall.SIGHUP)
	testcluster.Eventually(t, func() error {
		if secrets := all[0].keyring(); len(secrets) != 1 || len(secrets[0]) != 2 {
			return fmt.Errorf("the node has the secrets %v, want two", secrets)
		}
		return nil
	})
}

func TestNodeWarnsNearFileLimit(t *testing.T) {
	t.Parallel()
	n := startNodes(t, 1)[0]
	if err := limitFiles(n.PID(), 150); errors.Is(err, errors.ErrUnsupported) {
		testkit.Unavailable(t, "only Linux can change the limits of a running process")
	} else if err != nil {
		t.Fatal(err)
	}
	expect := func(low bool) {
		t.Helper()
		testcluster.Eventually(t, func() error {
			a, err := request(t.Context(), http.MethodGet, "http://"+n.Admin+"/readyz", "")
			if err != nil || a.status != http.StatusOK || strings.Contains(string(a.body), `"files-low"`) != low {
				return fmt.Errorf("got %+v, %v; want the problem files-low: %v", a, err, low)
			}
			return nil
		})
	}
	expect(false)
	var clients []net.Conn
	for range 110 {
		client, err := net.Dial("tcp", n.App)
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, client)
	}
	expect(true)
	for _, client := range clients {
		client.Close()
	}
	expect(false)
}

func TestMembersRemoveDropsFailedNode(t *testing.T) {
	t.Parallel()
	cluster := startNodes(t, 3)
	a, b, c := cluster[0], cluster[1], cluster[2]
	for name, why := range map[string]string{
		"n3": "klatch drain n3", "typo": "no such node to remove",
	} {
		if code, _, stderr := a.command("members", "remove", name); code != 1 || !strings.Contains(stderr, why) {
			t.Errorf("members remove %s: exit code %d, want a refusal with %q: %s", name, code, why, stderr)
		}
	}
	c.Kill()
	a.WaitMembers(2)
	b.WaitMembers(2)
	if code, _, stderr := a.command("members", "remove", "n3"); code != 0 {
		t.Errorf("exit code %d: %s", code, stderr)
	}
	for _, n := range []*node{a, b} {
		code, stdout, stderr := n.command("members")
		if code != 0 || !strings.Contains(stdout, n.Name) || strings.Contains(stdout, "n3") {
			t.Errorf("members on %s: exit status %d, want 0 and only n1 and n2:\n%s%s", n.Name, code, stdout, stderr)
		}
	}
}
