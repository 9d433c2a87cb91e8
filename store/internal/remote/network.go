package remote

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"klatch/internal/platform/silence"
	"klatch/internal/secret"
	"klatch/store/etcd"
)

// StateTimeout bounds a state request to another node.
const StateTimeout = time.Second

// MaxRequestBytes is enough for store.MaxValueBytes and the overhead of a batch.
const MaxRequestBytes = 24 << 20

// Network dials other nodes. Each new connection uses the current cluster secrets.
type Network struct {
	tls     tlsSource
	http    http.Client
	failure atomic.Pointer[error] // why the latest failed request got no response

	clusterID atomic.Pointer[string]   // see Restrict
	foreign   atomic.Pointer[sighting] // see ForeignLeader
}

// sighting is a node's state, with the time of its arrival.
type sighting struct {
	state State
	at    time.Time
}

// tlsSource builds TLS configurations from the current secrets. It is safe for concurrent use.
type tlsSource struct {
	secrets func() []secret.Secret

	// Issuing the certificates costs three times as much as a handshake, so it is done only when the secrets change.
	mu     sync.Mutex // guards the fields below
	issued []secret.Secret
	cached *tls.Config
}

// config returns a configuration that offers these ALPN protocols.
func (s *tlsSource) config(protocols ...string) (*tls.Config, error) {
	secrets := s.secrets()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !slices.Equal(secrets, s.issued) {
		config, err := secret.TLS(secrets)
		if err != nil {
			return nil, err
		}
		s.issued = slices.Clone(secrets)
		s.cached = config
	}
	config := s.cached.Clone()
	config.NextProtos = protocols
	return config, nil
}

// NewNetwork returns a Network that authenticates with the current result of secrets. Call Close after use.
func NewNetwork(secrets func() []secret.Secret) *Network {
	n := &Network{tls: tlsSource{secrets: secrets}}
	n.http.Transport = &http.Transport{
		DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return n.dial(ctx, address, "http/1.1")
		},
	}
	return n
}

func (n *Network) dial(ctx context.Context, address, protocol string) (net.Conn, error) {
	config, err := n.tls.config(protocol)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	conn, err := (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	if err == nil {
		silence.Detect(conn.(*tls.Conn).NetConn(), silence.Limit)
	}
	return conn, err
}

// Connect returns an etcd client of the members at these addresses. It does not wait for a connection.
func (n *Network) Connect(addresses []string, logger *zap.Logger) (*clientv3.Client, error) {
	dialer := grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		return n.dial(ctx, address, "h2")
	})
	return clientv3.New(clientv3.Config{
		Endpoints:          addresses,
		Logger:             logger,
		MaxCallSendMsgSize: MaxRequestBytes,
		// The connection must not become idle again; see Client.Connect.
		DialOptions: []grpc.DialOption{etcd.ReconnectQuickly(), dialer, grpc.WithIdleTimeout(0)},
	})
}

// Restrict makes States omit the nodes that have another cluster ID. The empty ID differs from none.
func (n *Network) Restrict(clusterID string) { n.clusterID.Store(&clusterID) }

// admits reports whether a reply passes the restriction.
func (n *Network) admits(reply State) bool {
	own, other := n.clusterID.Load(), reply.Bootstrap.ClusterID
	if own == nil || *own == "" || other == "" || other == *own {
		return true
	}
	if reply.Leads() {
		n.foreign.Store(&sighting{reply, time.Now()})
	}
	return false
}

// foreignWindow is how long ForeignLeader remembers a leader. It covers several searches.
const foreignWindow = 15 * time.Second

// ForeignLeader returns the leader of another cluster, if States has recently omitted one.
func (n *Network) ForeignLeader() (leader State, ok bool) {
	if seen := n.foreign.Load(); seen != nil && time.Since(seen.at) < foreignWindow {
		return seen.state, true
	}
	return State{}, false
}

// States requests the state of the nodes at these addresses concurrently. The result omits those that do not reply
// within StateTimeout.
func (n *Network) States(ctx context.Context, addresses []string) map[string]State {
	return n.StatesWithin(ctx, StateTimeout, addresses)
}

// StatesWithin is like States with a custom timeout.
func (n *Network) StatesWithin(ctx context.Context, limit time.Duration, addresses []string) map[string]State {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex // guards replies
		replies = make(map[string]State, len(addresses))
	)
	for _, address := range addresses {
		wg.Go(func() {
			var reply State
			if n.Get(ctx, address, statePath, &reply) == nil && n.admits(reply) {
				mu.Lock()
				defer mu.Unlock()
				replies[address] = reply
			}
		})
	}
	wg.Wait()
	return replies
}

// Get requests a path from the node at address, and decodes the JSON response into reply.
func (n *Network) Get(ctx context.Context, address, path string, reply any) error {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+path, nil)
	if err != nil {
		return err
	}
	response, err := n.http.Do(request)
	if err != nil {
		n.failure.Store(&err)
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responded with %s", address, response.Status)
	}
	return json.NewDecoder(response.Body).Decode(reply)
}

// Resolve expands each DNS name to all of its addresses. It omits self and names that do not resolve.
func Resolve(ctx context.Context, addresses []string, self string) []string {
	ctx, cancel := context.WithTimeout(ctx, StateTimeout)
	defer cancel()
	known := map[string]bool{self: true}
	var resolved []string
	for _, address := range addresses {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			continue
		}
		ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		if err != nil {
			continue
		}
		for _, ip := range ips {
			if at := net.JoinHostPort(ip.Unmap().String(), port); !known[at] {
				known[at] = true
				resolved = append(resolved, at)
			}
		}
	}
	return resolved
}

// Close closes the idle connections.
func (n *Network) Close() { n.http.CloseIdleConnections() }
