package embedded_test

import (
	"net/http"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"klatch/internal/testkit"
	"klatch/store/embedded"
)

// The test re-executes itself in a new process and network namespace, because net/http never proxies 127.0.0.1 and
// reads the environment only once.
func TestMembersHonorNoProxy(t *testing.T) {
	testkit.Integration(t)
	embedded.ParallelIdle(t)
	if !testkit.InNamespaces(t, syscall.CLONE_NEWNET, "HTTPS_PROXY=http://127.0.0.1:1",
		"NO_PROXY=example.org,192.0.2.0/24") {
		return
	}
	startInterface(t, [4]byte{192, 0, 2, 1})
	c := newCluster(t)
	c.host = "192.0.2.1"
	nodes := c.start(allThree, "n1", "n2", "n3")
	nodes[2].put("a", "1")
	for address, proxied := range map[string]bool{
		"https://name.example.com": true, "https://198.51.100.1": true, "https://example.org": false,
	} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, address, nil)
		if err != nil {
			t.Fatal(err)
		}
		if proxy, err := http.ProxyFromEnvironment(request); err != nil || (proxy != nil) != proxied {
			t.Errorf("ProxyFromEnvironment(%s) = %v, %v, want a proxy: %t", address, proxy, err, proxied)
		}
	}
}

// startInterface brings up the loopback interface of a new network namespace, with a second address.
func startInterface(t *testing.T, address [4]byte) {
	t.Helper()
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(socket)
	request, err := unix.NewIfreq("lo:1") // an alias, so that 127.0.0.1 exists too
	if err != nil {
		t.Fatal(err)
	}
	if err := request.SetInet4Addr(address[:]); err != nil {
		t.Fatal(err)
	}
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFADDR, request); err != nil {
		t.Fatal(err)
	}
	if request, err = unix.NewIfreq("lo"); err != nil {
		t.Fatal(err)
	}
	request.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request); err != nil {
		t.Fatal(err)
	}
}
