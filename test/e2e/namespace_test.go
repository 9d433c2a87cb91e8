//go:build e2e && linux

package e2e

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"klatch/internal/testkit"
)

// namespace is a Linux network namespace for one test. It has its own interfaces, addresses and firewall rules.
type namespace struct {
	name string
	file *os.File // open file of the namespace, needed to enter it
	home *os.File // open file of the test process's namespace, needed to return
}

// namespacePrefix starts the name of each namespace. The process id of the test follows the prefix.
const namespacePrefix = "klatch-"

// sweep removes the namespaces of test processes that were killed. Only the first call does this.
var sweep = sync.OnceFunc(func() {
	left, _ := filepath.Glob("/run/netns/" + namespacePrefix + "*") // Glob fails only for an invalid pattern
	for _, path := range left {
		name := filepath.Base(path)
		owner, _, _ := strings.Cut(strings.TrimPrefix(name, namespacePrefix), "-")
		pid, err := strconv.Atoi(owner)
		if err != nil || syscall.Kill(pid, 0) == nil {
			continue
		}
		orphans, _ := exec.Command("ip", "netns", "pids", name).Output() // if this fails, processes in the namespace may continue
		for orphan := range strings.FieldsSeq(string(orphans)) {
			if pid, err := strconv.Atoi(orphan); err == nil {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		_ = exec.Command("ip", "netns", "delete", name).Run()
	}
})

// newNamespace creates a namespace and removes it at the end of the test. It skips the test if the user or the kernel
// does not allow namespaces.
func newNamespace(t *testing.T, suffix string) *namespace {
	t.Helper()
	sweep()
	name := fmt.Sprintf("%s%d-%s", namespacePrefix, os.Getpid(), suffix)
	if out, err := exec.Command("ip", "netns", "add", name).CombinedOutput(); err != nil {
		if errors.Is(err, exec.ErrNotFound) {
			t.Fatal("the command ip is missing: make tools installs it")
		}
		if strings.Contains(string(out), "not permitted") || strings.Contains(string(out), "Permission denied") {
			testkit.Unavailable(t, "network namespaces are not permitted; run as root")
		}
		t.Fatalf("ip netns add: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("ip", "netns", "delete", name).CombinedOutput(); err != nil {
			t.Errorf("ip netns delete: %v: %s", err, out)
		}
	})
	file, err := os.Open("/run/netns/" + name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	home, err := homeNamespace()
	if err != nil {
		t.Fatal(err)
	}
	return &namespace{name: name, file: file, home: home}
}

// homeNamespace returns the namespace in which the test process started. The file must be opened before any test runs.
// Later, the main thread may be in the namespace of a test, and /proc/self shows the namespace of the main thread.
var homeNamespace = func() func() (*os.File, error) {
	file, err := os.Open("/proc/self/ns/net")
	return func() (*os.File, error) { return file, err }
}()

// do calls f inside the namespace. All sockets and processes that f creates belong to the namespace.
func (n *namespace) do(f func() error) error {
	runtime.LockOSThread()
	if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter namespace %s: %w", n.name, err)
	}
	defer func() {
		// A thread that cannot return to its old namespace stays locked. The Go runtime then ends it together with the
		// goroutine.
		if unix.Setns(int(n.home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	return f()
}

// command runs a program inside the namespace, with text as standard input. It returns the output.
func (n *namespace) command(t *testing.T, text, name string, args ...string) string {
	t.Helper()
	process := exec.Command(name, args...)
	process.Stdin = strings.NewReader(text)
	var out []byte
	err := n.do(func() (err error) {
		out, err = process.CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%s %s in %s (make tools installs what is needed): %v\n%s%s", name, strings.Join(args, " "), n.name, err, text, out)
	}
	return string(out)
}

// networks maps the first three bytes of an IPv4 address, such as "10.77.1.", to the namespace from which the address
// can be reached.
var (
	networks     sync.Map // string to *namespace
	networkCount atomic.Int32
)

// All helpers use the default HTTP client. This transport lets the client also reach nodes in namespaces.
func init() {
	transport := http.DefaultTransport.(*http.Transport)
	transport.DialContext, transport.MaxIdleConnsPerHost = dialAnywhere, 64
}

// dialAnywhere connects to an address. If networks has a namespace for the address, it connects from inside this
// namespace.
func dialAnywhere(ctx context.Context, network, address string) (net.Conn, error) {
	var dialer net.Dialer
	inside, ok := networks.Load(address[:strings.LastIndexByte(address, '.')+1])
	if !ok {
		return dialer.DialContext(ctx, network, address)
	}
	var connection net.Conn
	err := inside.(*namespace).do(func() (err error) {
		connection, err = dialer.DialContext(ctx, network, address)
		return err
	})
	return connection, err
}
