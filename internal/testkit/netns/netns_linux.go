package netns

import (
	"context"
	"fmt"
	"net"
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

// namePrefix starts the name of each namespace. The process ID of the test follows it.
const namePrefix = "klatch-"

var (
	// home is the namespace in which the process started. It must be opened before any test runs: later the main
	// thread, which /proc/self describes, may be in a test's namespace.
	home, homeErr = os.Open("/proc/self/ns/net")

	namespaceCount, bridgeCount atomic.Int32
	bridges                     sync.Map // from Bridge.prefix to *Bridge
)

// sweep removes the namespaces of test processes that were killed, and the processes left in them.
var sweep = sync.OnceFunc(func() {
	left, _ := filepath.Glob("/run/netns/" + namePrefix + "*") // fails only for an invalid pattern
	for _, path := range left {
		name := filepath.Base(path)
		owner, _, _ := strings.Cut(strings.TrimPrefix(name, namePrefix), "-")
		pid, err := strconv.Atoi(owner)
		if err != nil || syscall.Kill(pid, 0) == nil {
			continue
		}
		orphans, _ := exec.Command("ip", "netns", "pids", name).Output() // best effort
		for orphan := range strings.FieldsSeq(string(orphans)) {
			if pid, err := strconv.Atoi(orphan); err == nil {
				_ = syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		_ = exec.Command("ip", "netns", "delete", name).Run()
	}
})

// Namespace is a network namespace. It is safe for concurrent use.
type Namespace struct {
	name string
	file *os.File
}

// New creates a namespace whose loopback interface is up, and removes it at the end of the test. If the system does
// not permit that, it ends the test with [testkit.Unavailable].
func New(t testing.TB) *Namespace {
	t.Helper()
	testkit.Program(t, "ip")
	if homeErr != nil {
		t.Fatal(homeErr)
	}
	sweep()
	name := fmt.Sprintf("%s%d-%d", namePrefix, os.Getpid(), namespaceCount.Add(1))
	if out, err := exec.Command("ip", "netns", "add", name).CombinedOutput(); err != nil {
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
	n := &Namespace{name: name, file: file}
	n.Command(t, "", "ip", "link", "set", "lo", "up")
	return n
}

// Do calls f inside the namespace. The sockets and processes that f creates on its own goroutine belong to it.
func (n *Namespace) Do(f func() error) error {
	runtime.LockOSThread()
	if err := unix.Setns(int(n.file.Fd()), unix.CLONE_NEWNET); err != nil {
		runtime.UnlockOSThread()
		return fmt.Errorf("enter namespace %s: %w", n.name, err)
	}
	defer func() {
		// A thread that cannot return stays locked, so the runtime ends it with the goroutine.
		if unix.Setns(int(home.Fd()), unix.CLONE_NEWNET) == nil {
			runtime.UnlockOSThread()
		}
	}()
	return f()
}

// Command runs a program inside the namespace and returns its output. It fails the test if the program fails.
func (n *Namespace) Command(t testing.TB, stdin, name string, args ...string) string {
	t.Helper()
	process := exec.Command(name, args...)
	process.Stdin = strings.NewReader(stdin)
	var out []byte
	err := n.Do(func() (err error) {
		out, err = process.CombinedOutput()
		return err
	})
	if err != nil {
		t.Fatalf("%s %s in %s (make tools installs what is needed): %v\n%s%s",
			name, strings.Join(args, " "), n.name, err, stdin, out)
	}
	return string(out)
}

// BridgeHost is the host number of a bridge itself, and so the source address of [Dial].
const BridgeHost = 254

// Bridge is a /24 network in a namespace of its own, to which other namespaces attach.
type Bridge struct {
	*Namespace
	prefix string // such as "10.77.1."
}

// NewBridge creates a network that exists until the end of the test.
func NewBridge(t testing.TB) *Bridge {
	t.Helper()
	number := bridgeCount.Add(1)
	b := &Bridge{Namespace: New(t), prefix: fmt.Sprintf("10.%d.%d.", 77+number/256, number%256)}
	b.Command(t, fmt.Sprintf("link add bridge type bridge\naddress add %s/24 dev bridge\nlink set bridge up\n",
		b.Address(BridgeHost)), "ip", "-batch", "-")
	bridges.Store(b.prefix, b)
	t.Cleanup(func() { bridges.Delete(b.prefix) })
	return b
}

// Address returns the IP address of a host number, from 1 to 254.
func (b *Bridge) Address(host int) string { return b.prefix + strconv.Itoa(host) }

// Attach creates a namespace whose interface eth0 is connected to the bridge port of the given name. The interface
// has no address until SetAddress is called.
func (b *Bridge) Attach(t testing.TB, port string) *Namespace {
	t.Helper()
	n := New(t)
	b.Command(t, fmt.Sprintf("link add %s type veth peer name eth0 netns %s\nlink set %[1]s master bridge up\n",
		port, n.name), "ip", "-batch", "-")
	return n
}

// SetAddress replaces the IP address of an attached namespace.
func (n *Namespace) SetAddress(t testing.TB, ip string) {
	t.Helper()
	n.Command(t, "link set eth0 up\naddress flush dev eth0\naddress add "+ip+"/24 dev eth0\n", "ip", "-batch", "-")
}

// Dial connects to an address. If the address belongs to a bridge, it connects from inside that bridge's namespace.
func Dial(ctx context.Context, network, address string) (conn net.Conn, err error) {
	var dialer net.Dialer
	bridge, ok := bridges.Load(address[:strings.LastIndexByte(address, '.')+1])
	if !ok {
		return dialer.DialContext(ctx, network, address)
	}
	err = bridge.(*Bridge).Do(func() (err error) {
		conn, err = dialer.DialContext(ctx, network, address)
		return err
	})
	return conn, err
}
