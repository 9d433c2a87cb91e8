package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"testing"

	"klatch/internal/testkit"
)

func TestDeadSeedIsJoinedWhenItAppears(t *testing.T) {
	t.Parallel()
	address := testkit.ReserveAddress(t)
	a := startNode(t, "a", func(o *setup) { o.Seeds = []string{address} })
	testkit.WaitFor(t, maxWait, "a says that its seed is dead", func() bool {
		return a.logs.FilterMessageSnippet("cannot join the seed").Len() == 1
	})
	b := startNode(t, "b", listenOn(t, address, ""))
	introduced(t, a, b)
	testkit.WaitFor(t, maxWait, "a says that its seed was joined", func() bool {
		return a.logs.FilterMessageSnippet("seed joined").Len() == 1
	})
}

func TestJoinLive(t *testing.T) {
	t.Parallel()
	a, b := startNode(t, "a", nil), startNode(t, "b", nil)
	if n, err := a.Join(t.Context(), b.address()); n != 1 || err != nil {
		t.Fatalf("Join() = %d, %v, want 1, nil", n, err)
	}
	introduced(t, a, b)
	if _, err := a.Join(t.Context(), "127.0.0.1:1"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("got %v, want ErrUnreachable", err)
	}
}

func TestJoinRejectsSelf(t *testing.T) {
	t.Parallel()
	// As behind NAT, the node is also reachable at an address that it does not advertise.
	bound, advertised := testkit.ReserveAddress(t), testkit.ReserveAddress(t)
	a := startNode(t, "a", listenOn(t, bound, advertised))
	for _, address := range []string{advertised, bound} {
		if n, err := a.Join(t.Context(), address); n != 0 || !errors.Is(err, ErrSelf) {
			t.Errorf("joined %d at %s, %v; want ErrSelf", n, address, err)
		}
	}
}

func TestSeekJoinsWithoutSeeds(t *testing.T) {
	t.Parallel()
	a, b := startNode(t, "a", nil), startNode(t, "b", nil)
	a.SetJoinAddresses([]string{"127.0.0.1:0", "no address", b.address()})
	introduced(t, a, b)
}

// fakeDNS is a resolver that returns the addresses in hosts.
type fakeDNS struct {
	mu    sync.Mutex // guards hosts
	hosts map[string][]netip.Addr
}

func (d *fakeDNS) set(host string, addrs ...netip.Addr) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hosts[host] = addrs
}

func (d *fakeDNS) LookupNetIP(_ context.Context, _, host string) ([]netip.Addr, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if addrs, ok := d.hosts[host]; ok {
		return addrs, nil
	}
	return nil, fmt.Errorf("no such host %s", host)
}

func TestJoinerReresolvesDNSSeed(t *testing.T) {
	t.Parallel()
	dns := &fakeDNS{hosts: map[string][]netip.Addr{}}
	b := startNode(t, "b", nil)
	at := netip.MustParseAddrPort(b.address())
	a := startNode(t, "a", func(o *setup) {
		o.resolver = dns
		o.Seeds = []string{fmt.Sprintf("klatch.internal:%d", at.Port())}
	})
	testkit.WaitFor(t, maxWait, "a says that its seed is unknown", func() bool {
		return a.logs.FilterMessageSnippet("cannot join the seed").Len() == 1
	})

	// One of the two addresses is dead, with or without IPv6. The other suffices to join.
	dns.set("klatch.internal", netip.IPv6Loopback(), at.Addr())
	introduced(t, a, b)
}

func TestJoinerRejoinsFailedMember(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", seeds(a))
	introduced(t, a, b)
	address := b.address()
	b.Close()
	testkit.WaitFor(t, maxWait, "b is dead", func() bool { _, alive := a.sees("b"); return !alive })

	// Restart b at the same address without seeds, so that a has to find it.
	b = startNode(t, "b", listenOn(t, address, ""))
	introduced(t, a, b)
}

func TestJoinOfAnHTTPPortDoesNotBlameTheSecret(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	defer server.Wait()
	defer listener.Close()
	server.Go(func() {
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		fmt.Fprint(conn, "HTTP/1.1 400 Bad Request\r\n\r\n")
		_, _ = io.Copy(io.Discard, conn) // closing early could reset the connection
	})
	a := startNode(t, "a", nil)
	_, err = a.Join(t.Context(), listener.Addr().String())
	if want := "not a gossip port"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Join() = %v, want %q", err, want)
	}
	if got := a.Stats().Rejected[rejectKey]; got != 0 {
		t.Errorf("got %d rejections because of the secret, want 0", got)
	}
}
