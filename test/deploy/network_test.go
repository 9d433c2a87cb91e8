//go:build linux

package deploy

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
)

// network emulates a user-defined Docker network: a bridge with a DNS server and published ports. The test process acts
// as the host.
type network struct {
	bridge string
	number byte

	mu        sync.Mutex
	endpoints map[byte]endpoint // by the last byte of the address
}

// endpoint is a running container on a network.
type endpoint struct {
	names []string
	ports map[string]int // container port by published address
}

var networkCount atomic.Int32

func newNetwork(t *testing.T) *network {
	t.Helper()
	n := &network{number: byte(networkCount.Add(1)), endpoints: map[byte]endpoint{}}
	n.bridge = fmt.Sprint("bridge", n.number)
	run(t, "ip", "link", "add", n.bridge, "address", n.mac(1), "up", "type", "bridge")
	run(t, "ip", "address", "add", n.gateway()+"/24", "dev", n.bridge)
	socket, err := net.ListenPacket("udp", n.gateway()+":53")
	check(t, err)
	var serving sync.WaitGroup
	serving.Go(func() { n.serveDNS(socket) })
	t.Cleanup(func() {
		socket.Close()
		serving.Wait()
	})
	return n
}

func (n *network) ip(host byte) string  { return fmt.Sprintf("172.20.%d.%d", n.number, host) }
func (n *network) mac(host byte) string { return fmt.Sprintf("02:42:ac:14:%02x:%02x", n.number, host) }
func (n *network) gateway() string      { return n.ip(1) }

// attach assigns the lowest free address, as Docker does, so addresses are often reused by other containers.
func (n *network) attach(e endpoint) (host byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for host = 2; n.endpoints[host].names != nil; host++ {
	}
	n.endpoints[host] = e
	return host
}

func (n *network) detach(host byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.endpoints, host)
}

// dial connects to a published address.
func (n *network) dial(ctx context.Context, _, address string) (net.Conn, error) {
	var target string
	n.mu.Lock()
	for host, e := range n.endpoints {
		if port, ok := e.ports[address]; ok {
			target = fmt.Sprintf("%s:%d", n.ip(host), port)
		}
	}
	n.mu.Unlock()
	if target == "" {
		return nil, fmt.Errorf("no container publishes %s", address)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", target)
}

func (n *network) serveDNS(socket net.PacketConn) {
	buffer := make([]byte, 4096)
	for {
		size, from, err := socket.ReadFrom(buffer)
		if err != nil {
			return
		}
		var message dnsmessage.Message
		if message.Unpack(buffer[:size]) != nil || len(message.Questions) != 1 {
			continue
		}
		n.resolve(&message)
		if reply, err := message.Pack(); err == nil {
			_, _ = socket.WriteTo(reply, from) // the client retries
		}
	}
}

// resolve turns a query into its reply.
func (n *network) resolve(message *dnsmessage.Message) {
	question := message.Questions[0]
	message.Response, message.RecursionAvailable, message.Additionals = true, true, nil
	message.RCode = dnsmessage.RCodeNameError
	n.mu.Lock()
	defer n.mu.Unlock()
	for host, e := range n.endpoints {
		if !slices.ContainsFunc(e.names, func(name string) bool { return name+"." == question.Name.String() }) {
			continue
		}
		message.RCode = dnsmessage.RCodeSuccess
		if question.Type == dnsmessage.TypeA {
			message.Answers = append(message.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: dnsmessage.ClassINET, TTL: 600},
				Body:   &dnsmessage.AResource{A: [4]byte{172, 20, n.number, host}},
			})
		}
	}
}
