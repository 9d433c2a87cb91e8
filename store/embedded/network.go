package embedded

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"klatch/internal/secret"
)

// askTimeout limits how long a node waits for the answer of another one.
const askTimeout = time.Second

// network opens connections to other nodes. Each one uses the secrets that the cluster has at that time.
type network struct {
	secrets func() []secret.Secret
	http    http.Client
}

func newNetwork(secrets func() []secret.Secret) *network {
	n := &network{secrets: secrets}
	n.http.Transport = &http.Transport{
		DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return n.dial(ctx, address, "http/1.1")
		},
	}
	return n
}

func (n *network) dial(ctx context.Context, address, protocol string) (net.Conn, error) {
	config, err := secret.TLS(n.secrets())
	if err != nil {
		return nil, err
	}
	config.NextProtos = []string{protocol}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
}

// connect returns a client of the members at these addresses.
func (n *network) connect(addresses []string, logger *zap.Logger) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:          addresses,
		Logger:             logger,
		MaxCallSendMsgSize: maxRequestBytes,
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return n.dial(ctx, address, "h2")
		})},
	})
}

// ask asks the nodes at these addresses for their state, all at once. The result has only the answers.
func (n *network) ask(ctx context.Context, addresses []string) map[string]state {
	return n.askWithin(ctx, askTimeout, addresses)
}

// askWithin is like ask with another time limit.
func (n *network) askWithin(ctx context.Context, limit time.Duration, addresses []string) map[string]state {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var (
		asking  sync.WaitGroup
		mu      sync.Mutex // guards answers
		answers = make(map[string]state, len(addresses))
	)
	for _, address := range addresses {
		asking.Go(func() {
			if answer, err := n.askOne(ctx, address); err == nil {
				mu.Lock()
				defer mu.Unlock()
				answers[address] = answer
			}
		})
	}
	asking.Wait()
	return answers
}

func (n *network) askOne(ctx context.Context, address string) (answer state, err error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+statePath, nil)
	if err != nil {
		return answer, err
	}
	response, err := n.http.Do(request)
	if err != nil {
		return answer, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return answer, fmt.Errorf("%s answers %s", address, response.Status)
	}
	return answer, json.NewDecoder(response.Body).Decode(&answer)
}

// resolve replaces each DNS name by all its addresses. It leaves out names that are not known, and the address of this node.
func resolve(ctx context.Context, addresses []string, self string) []string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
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

func (n *network) close() { n.http.CloseIdleConnections() }
