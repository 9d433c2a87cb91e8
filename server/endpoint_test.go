package server

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"klatch/internal/node"
	"klatch/internal/testkit/testcert"
	"klatch/proto"
)

// boundTo is a listener that has only an address.
type boundTo struct {
	net.Listener
	address string
}

func (b boundTo) Addr() net.Addr { return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(b.address)) }

func TestEndpointIsUsableByDefault(t *testing.T) {
	authority := testcert.New(t)
	for _, c := range []struct{ bound, gossip, advertise, certificate, address, serverName string }{
		{"[::]:7070", "10.0.0.2", "", "", "10.0.0.2:7070", ""},
		{"0.0.0.0:7070", "", "", "", "127.0.0.1:7070", ""},
		{"[fd00::1]:80", "10.0.0.2", "", "", "[fd00::1]:80", ""},
		{"[::]:7070", "10.0.0.2", "", "10.0.0.2", "10.0.0.2:7070", ""},
		{"[::]:7070", "10.0.0.2", "", "service.example", "10.0.0.2:7070", "service.example"},
		{"[::]:7070", "10.0.0.2", "", "*.example", "10.0.0.2:7070", "klatch.example"},
		{"[::]:7070", "10.0.0.2", "", "shop_web,web.example", "10.0.0.2:7070", "web.example"},
		{"[::]:7070", "10.0.0.2", "", "shop_web", "10.0.0.2:7070", "shop_web"},
		{"[::]:7070", "10.0.0.2", "192.0.2.1:443", "service.example", "192.0.2.1:443", "service.example"},
		{"[::]:7070", "10.0.0.2", "web2.example:443", "*.example", "web2.example:443", ""},
	} {
		h := host{sockets: map[string]net.Listener{"http": boundTo{address: c.bound}}}
		h.Config = certificates(t, authority, strings.Fields(c.certificate)...)
		h.Config.HTTPAdvertise = c.advertise
		if err := h.transport.watch(h.Config, new(node.Reloader), nil); err != nil {
			t.Fatal(err)
		}
		gossip, _ := netip.ParseAddr(c.gossip)
		want := proto.APIEndpoint{Address: c.address, ServerName: c.serverName}
		if got := h.Endpoint(gossip); got != want {
			t.Errorf("%+v: got %+v, want %+v", c, got, want)
		}
	}
}
