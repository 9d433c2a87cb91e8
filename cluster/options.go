package cluster

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"go.uber.org/zap"

	"klatch/proto"
)

// Handler receives notifications. Both methods run on the bus's single receive goroutine and must return quickly: if
// the backlog overflows, the bus drops messages and raises the staleness barrier.
type Handler interface {
	// Apply handles one notification from the given sender. Duplicates are possible.
	Apply(from proto.Sender, item proto.Notification)
	// RaiseBarrier raises the staleness barrier. Notifications for any write committed before the call may have been
	// lost, so older cache entries must be revalidated before their next use. reason is one of the Barrier constants.
	RaiseBarrier(reason string)
}

// resolver resolves DNS names. [net.Resolver] implements it.
type resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Transport carries gossip packets and streams.
type Transport = memberlist.Transport

// Options configure a [Cluster]. Name, Incarnation and Keys are required.
type Options struct {
	// Name identifies this node and must be unique in the cluster: 1 to 32 characters from a-z, 0-9 and '-'.
	Name string
	// Incarnation is a random nonzero number that must be chosen anew on every start.
	Incarnation uint64

	// Label is the cluster name, at most 64 bytes. Nodes with different labels ignore each other, which keeps clusters
	// separate even when IP addresses are reused. Default "klatch".
	Label string
	// Socket is the node's port, from [Listen]. The caller closes it after the Cluster. With neither Socket nor
	// Transport, the node has no network and stays alone.
	Socket *Socket
	// Seeds are the members to join, as host or host:port. A DNS name expands to all its addresses. Without seeds, the
	// node waits for others to join it.
	Seeds []string
	// SeedsStarting says that the seeds may not exist yet, so that an unreachable one is logged without a warning.
	SeedsStarting bool
	// Keys are one to eight AES-GCM keys of 16, 24 or 32 bytes that encrypt and authenticate all traffic. The first is
	// used for encryption, and all are tried for decryption. There is no plaintext mode.
	Keys [][]byte

	// rejoinInterval is the interval between attempts to join seeds and failed members, with ±20% jitter. Default 15 s.
	rejoinInterval time.Duration
	// syncInterval is the interval between push/pull syncs with a random member. Default 5 s.
	syncInterval time.Duration
	// probeInterval is the interval between failure-detector probes. An unresponsive member is declared dead after
	// about five intervals. Default 1 s.
	probeInterval time.Duration

	// Logger is the logger to use. By default nothing is logged.
	Logger *zap.Logger
	// Now is the clock. Default time.Now.
	Now func() time.Time
	// resolver looks up DNS names. Default [net.DefaultResolver].
	resolver resolver
	// Transport replaces the network, for simulations. Socket is then ignored.
	Transport Transport
}

// Services are what a node offers to its peers. They are built on the cluster, and then passed to [Cluster.Start]. Only
// Handler is required.
type Services struct {
	// Handler receives notifications from peers.
	Handler Handler
	// Meta describes this node to other members. A zero State means [proto.Joining]. Start sets Started and
	// Channels.
	Meta proto.NodeMeta
	// Recent optionally returns notifications that every node must receive, however old. Up to 1024 of them are
	// included in each push/pull sync. It must not block.
	Recent func() []proto.Notification
	// Mux serves the RPCs of the members. Start adds the handlers of this package, so a Mux can serve only one Cluster.
	// Default: an empty one.
	Mux *Mux
	// Gate restricts RPCs to the members that share this node's store. Default: no restriction.
	Gate Gate
	// Channels optionally holds the handlers for what the peers pass to [Cluster.Send]. A node without any has no
	// streams, and so sends nothing either.
	Channels map[proto.Channel]ChannelHandler
	// MessagesLost is called when this node may have missed a peer's [Cluster.Broadcast], before it receives a later
	// one from that peer. It is optional, and must not block.
	MessagesLost func()
	// Removed is called on each member when [Cluster.RemoveMember] removes a node. It is optional, and must not block.
	Removed func(name string)
	// PeerKey returns a member's [Cluster.PublicKey], from a source that the gossip keys cannot alter. It is required
	// with Channels and private methods. It is called for each member until it succeeds, one call at a time and at most
	// 50 per second.
	PeerKey func(context.Context, proto.Sender) (ed25519.PublicKey, error)
}

const (
	defaultLabel = "klatch"
	defaultPort  = 7946

	// maxLabelBytes caps the label so that a probe, with label and encryption overhead, fits in one Ethernet frame.
	maxLabelBytes = 64
)

var nodeName = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

// complete applies defaults and validates the options, returning ErrInvalid on failure.
func (o Options) complete() (Options, error) {
	o.Label = cmp.Or(o.Label, defaultLabel)
	o.rejoinInterval = cmp.Or(o.rejoinInterval, 15*time.Second)
	o.syncInterval = cmp.Or(o.syncInterval, 5*time.Second)
	o.probeInterval = cmp.Or(o.probeInterval, time.Second)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.resolver == nil {
		o.resolver = net.DefaultResolver
	}

	switch {
	case !nodeName.MatchString(o.Name):
		return o, fmt.Errorf("%w: node name %q must be 1 to 32 of a-z, 0-9 and '-'", ErrInvalid, o.Name)
	case o.Incarnation == 0:
		return o, fmt.Errorf("%w: Incarnation must be a random number, new at each start", ErrInvalid)
	case len(o.Label) > maxLabelBytes:
		return o, fmt.Errorf("%w: the cluster label is %d bytes long, at most %d are allowed",
			ErrInvalid, len(o.Label), maxLabelBytes)
	}
	for _, seed := range o.Seeds {
		if _, _, err := splitSeed(seed); err != nil {
			return o, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	return o, nil
}

// complete applies defaults and validates the services, returning ErrInvalid on failure.
func (s Services) complete() (Services, error) {
	s.Meta.State = cmp.Or(s.Meta.State, proto.Joining)
	s.Meta.Channels = 0
	for channel := range s.Channels {
		s.Meta.Channels = s.Meta.Channels.With(channel)
	}
	s.Mux = cmp.Or(s.Mux, new(Mux))
	if s.Gate == nil {
		s.Gate = openGate{}
	}
	if s.MessagesLost == nil {
		s.MessagesLost = func() {}
	}

	switch {
	case s.Handler == nil:
		return s, fmt.Errorf("%w: Handler is required", ErrInvalid)
	case len(s.Channels) > 0 && s.PeerKey == nil:
		return s, fmt.Errorf("%w: Channels require PeerKey", ErrInvalid)
	case len(s.Meta.Encode()) > proto.MaxNodeMetaBytes:
		return s, fmt.Errorf("%w: release and addresses of the node need %d bytes together, at most %d fit",
			ErrInvalid, len(s.Meta.Encode()), proto.MaxNodeMetaBytes)
	}
	return s, nil
}

// SeedAddress normalizes a seed to host:port. The port defaults to 7946.
func SeedAddress(seed string) (string, error) {
	host, port, err := splitSeed(seed)
	return net.JoinHostPort(host, strconv.Itoa(int(port))), err
}

func splitSeed(seed string) (host string, port uint16, err error) {
	if _, notIP := netip.ParseAddr(seed); notIP == nil || seed != "" && !strings.ContainsAny(seed, ":[]") {
		return seed, defaultPort, nil
	}
	host, digits, err := net.SplitHostPort(seed)
	n, convErr := strconv.ParseUint(digits, 10, 16)
	if err != nil || convErr != nil || host == "" || n == 0 {
		return "", 0, fmt.Errorf("%q is not the host or host:port of a node, "+
			"for example klatch-1 or 10.0.0.2:7946", seed)
	}
	return host, uint16(n), nil
}
