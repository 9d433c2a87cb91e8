//go:build e2e && linux

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netns"
)

// machine simulates a host with its own network namespace and disk.
type machine struct {
	t       *testing.T
	name    string
	space   *netns.Namespace
	address string
	dir     string // /var/lib/klatch
}

// machines returns three machines on one network.
func machines(t *testing.T) (all []*machine) {
	t.Helper()
	hub := netns.NewBridge(t)
	for i := range 3 {
		m := &machine{
			t: t, name: fmt.Sprint("web", i+1), address: hub.Address(i + 1), dir: filepath.Join(t.TempDir(), "klatch"),
		}
		m.space = hub.Attach(t, m.name)
		m.space.SetAddress(t, m.address)
		all = append(all, m)
	}
	return all
}

// klatch runs a command on the machine and returns its output.
func (m *machine) klatch(args ...string) string {
	m.t.Helper()
	return m.space.Command(m.t, "", binary, args...)
}

// serve starts a node as an operator or systemd would, and stops it when the test ends.
func (m *machine) serve(args ...string) {
	m.t.Helper()
	process := exec.Command(binary, append([]string{"serve"}, args...)...)
	// Set the node name explicitly, because all namespaces share a hostname.
	process.Env = append(os.Environ(), "KLATCH_NAME="+m.name, "KLATCH_DRAIN_GRACE=0s", "KLATCH_APP=127.0.0.1:7072")
	log, err := os.Create(filepath.Join(m.t.TempDir(), "log"))
	if err != nil {
		m.t.Fatal(err)
	}
	defer log.Close()
	process.Stderr = log
	if err := m.space.Do(process.Start); err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() {
		_ = process.Process.Signal(syscall.SIGTERM)
		if err := process.Wait(); err != nil {
			text, _ := os.ReadFile(log.Name())
			m.t.Errorf("%s ended with %v:\n%s", m.name, err, text)
		}
	})
}

// TestInitBootstrapsThreeMachines follows docs/how-to/embedded-store.md.
func TestInitBootstrapsThreeMachines(t *testing.T) {
	all := machines(t)
	began := time.Now()
	said := all[0].klatch("init", all[0].dir)
	if !strings.Contains(said, "klatch serve --store cluster:"+all[0].dir+" --join ") {
		t.Errorf("klatch init does not say how to go on:\n%s", said)
	}
	for _, other := range all[1:] {
		out, err := exec.Command("sh",
			"-c", fmt.Sprintf("mkdir -p %s && cp %s/secret %[1]s/secret", other.dir, all[0].dir)).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	for _, m := range all {
		m.serve("--store", "cluster:"+m.dir, "--join", all[0].address+","+all[1].address+","+all[2].address)
	}
	for _, m := range all {
		m.space.Command(t, "", "timeout", "30", "sh",
			"-c", "until curl -sf http://127.0.0.1:7070/readyz; do sleep 0.05; done")
	}
	t.Logf("three machines are ready after %v", time.Since(began).Round(10*time.Millisecond))

	jar := filepath.Join(t.TempDir(), "jar")
	all[0].space.Command(t, "", "curl", "-sf", "-c", jar, "-X", "POST", "http://127.0.0.1:7072/app?attributes=1")
	all[1].space.Command(t, "", "curl", "-sf", "-b", jar, "-X", "PUT", "http://127.0.0.1:7072/app?name=a0&value=hello")
	got := all[2].space.Command(t, "", "curl", "-sf", "-b", jar, "http://127.0.0.1:7072/app?name=a0")
	if !strings.Contains(got, "hello") {
		t.Errorf("the third machine does not have the session: %s", got)
	}
	testkit.Eventually(t, maxWait, func() error {
		if status := all[2].klatch("status"); !strings.Contains(status, "any one of them may fail") {
			return fmt.Errorf("klatch status says: %s", status)
		}
		return nil
	})
	if again := all[0].klatch("init", all[0].dir); !strings.Contains(again, "exists already") {
		t.Errorf("the second klatch init says: %s", again)
	}
}
