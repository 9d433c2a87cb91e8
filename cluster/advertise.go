package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// parseBind parses the listen address. It rejects host names, for which memberlist would listen on all interfaces.
func parseBind(s string) (netip.AddrPort, error) {
	if strings.HasPrefix(s, ":") {
		s = "0.0.0.0" + s
	}
	bind, err := netip.ParseAddrPort(s)
	if err != nil {
		return bind, fmt.Errorf("%w: bind address %q is not IP:port, for example 0.0.0.0:7946", ErrInvalid, s)
	}
	return bind, nil
}

// advertised returns the address to advertise to other members. If bind has port 0, so does the result, and the caller
// substitutes the port assigned by the OS.
func advertised(bind netip.AddrPort, advertise string, host func() interfaces) (netip.AddrPort, error) {
	if advertise != "" {
		addr, err := netip.ParseAddrPort(advertise)
		if ip, notIP := netip.ParseAddr(advertise); notIP == nil {
			addr = netip.AddrPortFrom(ip, bind.Port())
			err = nil
		}
		switch {
		case err != nil:
			return addr, fmt.Errorf("%w: %q is not IP or IP:port; "+
				"set the IP address at which other nodes reach this node, not a name", ErrAdvertise, advertise)
		case addr.Addr().IsUnspecified() || addr.Addr().IsMulticast():
			return addr, fmt.Errorf("%w: no node can connect to %s; "+
				"set the IP address at which other nodes reach this node", ErrAdvertise, addr.Addr())
		}
		return addr, nil
	}
	if !bind.Addr().IsUnspecified() {
		return bind, nil
	}
	reachable := host()
	if reachable.toSeed.IsValid() {
		return netip.AddrPortFrom(reachable.toSeed, bind.Port()), nil
	}
	addr, err := reachable.private()
	return netip.AddrPortFrom(addr, bind.Port()), err
}

// interfaces holds a host's IP addresses.
type interfaces struct {
	all    []netip.Addr
	route  netip.Addr // source address of the default route, if any
	toSeed netip.Addr // source address of the route to a remote seed, if any

	seedsHere bool // all seeds are loopback addresses
}

// private returns the host's private address. If there are several, it picks the one on the default route; the others
// may belong to container bridges, whose address is the same on every host.
func (h interfaces) private() (netip.Addr, error) {
	var candidates []netip.Addr
	for _, addr := range h.all {
		if addr.IsPrivate() {
			candidates = append(candidates, addr)
		}
	}
	const inGo = ` (in Go, Settings["advertise"])`
	switch {
	case slices.Contains(candidates, h.route):
		return h.route, nil
	case len(candidates) == 1:
		return candidates[0], nil
	case len(candidates) == 0:
		return netip.Addr{}, fmt.Errorf("%w: bound to all interfaces, and none has a private address; "+
			"set --advertise to the IP:port at which other nodes reach this node"+inGo, ErrAdvertise)
	default:
		return netip.Addr{}, fmt.Errorf(
			"%w: bound to all interfaces, and none of the private addresses %v is on the default route; "+
				"set --advertise to the address at which other nodes reach this node"+inGo, ErrAdvertise, candidates)
	}
}

// hostInterfaces queries the OS for the host's addresses. Errors are ignored, so the result may be incomplete.
func hostInterfaces(seeds []string) interfaces {
	// Find the default route with an address reserved for documentation (RFC 5737).
	h := interfaces{route: source("192.0.2.1:9", 0)}
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.all = append(h.all, prefix.Addr().Unmap())
		}
	}
	h.seedsHere = len(seeds) > 0
	for _, seed := range seeds {
		var from netip.Addr
		if to, err := SeedAddress(seed); err == nil {
			from = source(to, lookupTimeout)
		}
		h.seedsHere = h.seedsHere && from.IsLoopback()
		if from.IsGlobalUnicast() {
			h.toSeed = from
			break
		}
	}
	return h
}

// autoPorts is the number of consecutive ports, starting at the default, that [ListenNear] tries.
const autoPorts = 10

// autoBinds returns the addresses that [ListenNear] tries, in order. h must come from hostInterfaces, called with the
// store's servers in place of seeds.
func autoBinds(advertise string, h interfaces) (binds []netip.AddrPort) {
	ip, err := h.toSeed, error(nil)
	switch {
	case advertise != "": // it may belong to a NAT gateway, so it cannot be bound
		ip = netip.IPv4Unspecified()
		if public, err := netip.ParseAddrPort(advertise); err == nil && public.Port() != 0 {
			return []netip.AddrPort{netip.AddrPortFrom(ip, defaultPort)} // only this port is forwarded
		}
	case !ip.IsValid(): // the servers are local, or their names do not resolve yet
		ip, err = h.private()
		if h.seedsHere || err != nil { // loopback passes no firewall, so any port will do
			return []netip.AddrPort{netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0)}
		}
	}
	for i := range uint16(autoPorts) {
		binds = append(binds, netip.AddrPortFrom(ip, defaultPort+i))
	}
	return append(binds, netip.AddrPortFrom(ip, 0))
}

// lookupTimeout bounds the DNS lookup of one seed.
const lookupTimeout = time.Second

// source returns the local address used to reach to, or the zero Addr if there is no route.
func source(to string, timeout time.Duration) netip.Addr {
	// Connecting a UDP socket sends nothing; it only makes the kernel select a source address.
	conn, err := net.DialTimeout("udp", to, timeout)
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
