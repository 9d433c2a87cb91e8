package cluster

import (
	"cmp"
	"context"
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

// Handler receives the news. One goroutine of the bus calls both methods, so they must return quickly. While a method runs,
// other news waits. If too much news waits, the bus drops some of it and raises the fence.
type Handler interface {
	// Apply receives one item of news, and the boot of the node that sent it. The same item may arrive twice.
	Apply(from proto.Sender, item proto.Notification)
	// Fence is called when news may have been lost. The lost news may be about any change that was committed before this
	// call. So check all older copies with the store before their next use. The reason is one of the Fence constants.
	Fence(reason string)
}

// resolver looks up the addresses of a DNS name. [net.Resolver] implements it.
type resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// Transport carries gossip packets and streams.
type Transport = memberlist.Transport

// Options configure a [Cluster]. Name, Incarnation, Handler and Keys are required.
type Options struct {
	// Name is the name of this node. It must be unique in the cluster: 1 to 32 characters of a-z, 0-9 and '-'.
	Name string
	// Incarnation is a random number that identifies this start of the node. Choose a new one at each start. It must not be 0.
	Incarnation uint64
	// Handler receives the news.
	Handler Handler

	// Label is the name of the cluster. Nodes with different labels ignore each other. So two clusters stay separate even if
	// one gets IP addresses that the other had before. At most 64 bytes. Default "klatch".
	Label string
	// Bind is the IP address and port to listen on, with UDP and TCP. Port 0 chooses a free port. Default
	// 127.0.0.1:7946.
	Bind string
	// Advertise is the IP address and port at which other members reach this node. No port, or port 0, means the
	// port of Bind. Default:
	// the address of Bind. If Bind means all interfaces, the default is the address from which this host reaches a seed, else its
	// private address.
	Advertise string
	// Socket is the open socket of this node. Bind and Advertise are then ignored. Close it after the Cluster. Default: Start opens
	// one, and closes it with the Cluster.
	Socket *Socket
	// Seeds are members to join, each as host or host:port. For a DNS name, the node joins all addresses of the name. Default: none;
	// the node waits until other nodes join it.
	Seeds []string
	// Keys encrypt and authenticate all traffic with AES-GCM. Set one to eight keys of 16, 24 or 32 bytes. The first key
	// encrypts. All keys can decrypt. There is no traffic without encryption.
	Keys [][]byte
	// Meta describes this node to the other members. State 0 means [proto.Joining]. Start sets the field Started.
	Meta proto.NodeMeta
	// Records must be true if the caller reads the node records in the store and passes them to [Cluster.Present]. A
	// vanished member then counts as dead only after its record has expired.
	Records bool
	// Recent returns the news that every node must get, even if it is old. Every full exchange of states includes this news.
	// Recent must not block. At most 1024 items are sent. Default: no items.
	Recent func() []proto.Notification
	// Mux serves the RPCs of the members. Start adds the handlers of this package, so a Mux can serve only one Cluster.
	// Default: an empty one.
	Mux *Mux

	// rejoinInterval is the time between two attempts to join the seeds and the vanished members. Each pause is up to a
	// fifth longer or shorter, at random. Default 15 s.
	rejoinInterval time.Duration
	// syncInterval is the time between two full exchanges of states with a random member. Default 5 s.
	syncInterval time.Duration
	// probeInterval is the time between two checks whether a member is alive. A member that does not answer is declared dead
	// after about five intervals. Default 1 s.
	probeInterval time.Duration

	// Logger receives the log. Default: no log.
	Logger *zap.Logger
	// Now is the clock. Default time.Now.
	Now func() time.Time
	// resolver looks up DNS names. Default [net.DefaultResolver].
	resolver resolver
	// Transport replaces the network. Bind is then ignored. Default: UDP and TCP on Bind.
	Transport Transport
}

const (
	defaultLabel = "klatch"
	defaultBind  = "127.0.0.1:7946"
	defaultPort  = 7946

	// maxLabelBytes limits the label, so that a full batch fits into one Ethernet frame with its label, checksum and
	// encryption.
	maxLabelBytes = 64
)

var nodeName = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

// complete sets the defaults. It returns ErrInvalid if an option is not valid.
func (o Options) complete() (Options, error) {
	o.Label = cmp.Or(o.Label, defaultLabel)
	o.Bind = cmp.Or(o.Bind, defaultBind)
	o.rejoinInterval = cmp.Or(o.rejoinInterval, 15*time.Second)
	o.syncInterval = cmp.Or(o.syncInterval, 5*time.Second)
	o.probeInterval = cmp.Or(o.probeInterval, time.Second)
	o.Meta.State = cmp.Or(o.Meta.State, proto.Joining)
	o.Logger = cmp.Or(o.Logger, zap.NewNop())
	o.Mux = cmp.Or(o.Mux, new(Mux))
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
		return o, fmt.Errorf("%w: Boot must be a random number, new at each start", ErrInvalid)
	case o.Handler == nil:
		return o, fmt.Errorf("%w: Handler is required", ErrInvalid)
	case len(o.Label) > maxLabelBytes:
		return o, fmt.Errorf("%w: the cluster label is %d bytes long, at most %d are allowed", ErrInvalid, len(o.Label), maxLabelBytes)
	case len(o.Meta.Encode()) > proto.MaxNodeMetaBytes:
		return o, fmt.Errorf("%w: release and addresses of the node need %d bytes together, at most %d fit", ErrInvalid, len(o.Meta.Encode()), proto.MaxNodeMetaBytes)
	}
	for _, seed := range o.Seeds {
		if _, _, err := splitSeed(seed); err != nil {
			return o, fmt.Errorf("%w: %w", ErrInvalid, err)
		}
	}
	return o, nil
}

// SeedAddress returns a seed as host:port. If the seed is only a host, the port is the default port 7946.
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
		return "", 0, fmt.Errorf("%q is not the host or host:port of a node, for example klatch-1 or 10.0.0.2:7946", seed)
	}
	return host, uint16(n), nil
}
