package demo

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"syscall"
)

// DefaultBasePort is the first port that a demo uses by default.
const DefaultBasePort = 8000

// Offsets of the control and balancer ports from the base port.
const (
	controlPort = iota
	stickyPort
	nonstickyPort
	adminPort
	proxyPort
	ownPorts
)

// layout holds a node's addresses. Each node is assigned a block of ten ports and uses six.
type layout struct{ api, app, admin, gossip, redis, proxy string }

func layoutOf(basePort, number int) layout {
	port := basePort + 10*number
	return layout{
		api: loopback(port), app: loopback(port + 1), admin: loopback(port + 2),
		gossip: loopback(port + 3), redis: loopback(port + 4), proxy: loopback(port + 5),
	}
}

func loopback(port int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(port)) }

// adminURL returns the URL of the console and admin API, which works as long as any node is running.
func adminURL(basePort int) string { return "http://" + loopback(basePort+adminPort) }

// bind listens on the control and balancer ports.
func bind(basePort int) (sockets []net.Listener, err error) {
	for offset := range ownPorts {
		socket, err := listen(loopback(basePort + offset))
		if err != nil {
			closeAll(sockets)
			return nil, err
		}
		sockets = append(sockets, socket)
	}
	return sockets, nil
}

func closeAll(sockets []net.Listener) {
	for _, socket := range sockets {
		socket.Close()
	}
}

// free returns an error if any of the node's ports is in use. Gossip needs both TCP and UDP.
func (l layout) free() error {
	for _, address := range []string{l.api, l.app, l.admin, l.gossip, l.redis, l.proxy} {
		socket, err := listen(address)
		if err != nil {
			return err
		}
		socket.Close()
	}
	datagrams, err := net.ListenPacket("udp", l.gossip)
	if err != nil {
		return explain(l.gossip, err)
	}
	return datagrams.Close()
}

// PortCount returns how many consecutive ports, from the base port, cover a demo with the given number of nodes.
func PortCount(nodes int) int { return 10 * (nodes + 1) }

func listen(address string) (net.Listener, error) {
	socket, err := net.Listen("tcp", address)
	if err != nil {
		return nil, explain(address, err)
	}
	return socket, nil
}

func explain(address string, err error) error {
	_, port, _ := net.SplitHostPort(address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return fmt.Errorf("port %s is in use: stop the process that listens on it (another demo?), "+
			"or choose other ports with --base-port", port)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("no permission to listen on port %s: choose other ports with --base-port", port)
	}
	return err
}
