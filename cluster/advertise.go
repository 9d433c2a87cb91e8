package cluster

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// parseBind reads the address to listen on. It refuses host names: if memberlist gets a host name, it listens on all
// interfaces.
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

// advertised returns the address at which other members reach this node. If bind has port 0, the result has port 0 too. The
// caller then uses the port that the system has chosen.
func advertised(bind netip.AddrPort, advertise string, host func() interfaces) (netip.AddrPort, error) {
	if advertise != "" {
		addr, err := netip.ParseAddrPort(advertise)
		if ip, notIP := netip.ParseAddr(advertise); notIP == nil {
			addr, err = netip.AddrPortFrom(ip, bind.Port()), nil
		}
		switch {
		case err != nil:
			return addr, fmt.Errorf("%w: %q is not IP or IP:port; set the IP address at which other nodes reach this node, not a name", ErrAdvertise, advertise)
		case addr.Addr().IsUnspecified() || addr.Addr().IsMulticast():
			return addr, fmt.Errorf("%w: no node can connect to %s; set the IP address at which other nodes reach this node", ErrAdvertise, addr.Addr())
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

// interfaces are the addresses of a host.
type interfaces struct {
	all    []netip.Addr
	route  netip.Addr // the source address for packets on the default route; invalid if there is none
	toSeed netip.Addr // the source address for packets to a seed on another host; invalid if there is none
}

// private returns the host's only private address. If there are several, it returns the address on the default route.
// The other addresses may belong to container bridges, which have the same address on every host.
func (h interfaces) private() (netip.Addr, error) {
	var candidates []netip.Addr
	for _, addr := range h.all {
		if addr.IsPrivate() {
			candidates = append(candidates, addr)
		}
	}
	switch {
	case slices.Contains(candidates, h.route):
		return h.route, nil
	case len(candidates) == 1:
		return candidates[0], nil
	case len(candidates) == 0:
		return netip.Addr{}, fmt.Errorf("%w: bound to all interfaces, and none has a private address; set --advertise to the IP:port at which other nodes reach this node", ErrAdvertise)
	default:
		return netip.Addr{}, fmt.Errorf("%w: bound to all interfaces, and none of the private addresses %v is on the default route; set --advertise to the address at which other nodes reach this node", ErrAdvertise, candidates)
	}
}

// hostInterfaces asks the operating system for the host's addresses. If the system returns an error, the result is
// incomplete.
func hostInterfaces(seeds []string) interfaces {
	// The address of the default route is reserved for documentation (RFC 5737).
	h := interfaces{route: source("192.0.2.1:9", 0)}
	addrs, _ := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.all = append(h.all, prefix.Addr().Unmap())
		}
	}
	for _, seed := range seeds {
		if to, err := SeedAddress(seed); err == nil {
			if from := source(to, lookupTimeout); from.IsGlobalUnicast() {
				h.toSeed = from
				break
			}
		}
	}
	return h
}

// lookupTimeout limits the search for the address of one seed.
const lookupTimeout = time.Second

// source returns the address from which this host sends packets to another one. It is invalid if there is no route.
func source(to string, timeout time.Duration) netip.Addr {
	// Connecting a UDP socket sends no packet. It only makes the system choose a source address.
	conn, err := net.DialTimeout("udp", to, timeout)
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	return conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
}
