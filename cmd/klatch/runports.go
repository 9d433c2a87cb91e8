package main

import (
	"errors"
	"fmt"
	"net"
	"os"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/platform"
)

// firstPorts has the first port that klatch run tries for each listener. Taking the first free one, rather than any,
// gives a restarted container its former addresses, and with them its name. The ports of klatch serve stay free.
var firstPorts = map[string]int{"http": 17070, "admin": 17170}

// portsTried is how many ports klatch run tries before it lets the system choose.
const portsTried = 100

// bindForRun returns a listening socket, and the address at which this host reaches it. If anyPort is true, that is
// on a free loopback port.
func bindForRun(l config.Listener, anyPort bool) (socket *os.File, address string, err error) {
	var listener net.Listener
	for i := 0; anyPort && listener == nil && i < portsTried; i++ {
		listener, _ = net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", firstPorts[l.Key]+i)) // or try the next
	}
	if listener == nil {
		listener, err = net.Listen("tcp", l.Address)
	}
	if errors.Is(err, platform.ErrAddrInUse) {
		return nil, "", node.AddressInUse("--"+l.Key, l.Address)
	}
	if err != nil {
		return nil, "", fmt.Errorf("--%s %s: %w", l.Key, l.Address, err)
	}
	defer listener.Close()
	bound := *listener.Addr().(*net.TCPAddr)
	if bound.IP.IsUnspecified() {
		bound.IP = net.IPv4(127, 0, 0, 1)
	}
	socket, err = listener.(*net.TCPListener).File()
	return socket, bound.String(), err
}
