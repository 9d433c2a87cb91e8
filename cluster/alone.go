package cluster

import (
	"errors"
	"net"
	"time"

	"github.com/hashicorp/memberlist"
)

// alone is a no-op transport for a single node without networking.
type alone struct{}

var errAlone = errors.New("this node has no network: give it a gossip address")

// FinalAdvertiseAddr implements memberlist.Transport. memberlist requires an address, although no peer will see it.
func (alone) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return net.IPv4(127, 0, 0, 1), 0, nil
}

// WriteTo implements memberlist.Transport.
func (alone) WriteTo([]byte, string) (time.Time, error) { return time.Time{}, errAlone }

// PacketCh implements memberlist.Transport.
func (alone) PacketCh() <-chan *memberlist.Packet { return nil }

// DialTimeout implements memberlist.Transport.
func (alone) DialTimeout(string, time.Duration) (net.Conn, error) { return nil, errAlone }

// StreamCh implements memberlist.Transport.
func (alone) StreamCh() <-chan net.Conn { return nil }

// Shutdown implements memberlist.Transport.
func (alone) Shutdown() error { return nil }
