//go:build e2e && linux

package applications

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit/netns"
	"klatch/internal/testkit/pgtest"
	"klatch/internal/testkit/testcert"
	"klatch/internal/testkit/testcluster"
)

// maxNodes is how many nodes a cluster can start in its life.
const maxNodes = 10

// cluster has each node on a host of its own. No proxy stands between them and the clients, so the nodes' access logs
// show the calls.
type cluster struct {
	t        *testing.T // owns the processes
	bridge   *netns.Bridge
	postgres *pgtest.Server      // nil for the embedded store
	ca       *testcert.Authority // nil without TLS
	size     int                 // how many nodes it starts with; 0 for three
	program  string              // of new nodes; empty for bin/klatch

	database      string
	token, tokens string // the applications' token, and the file of all tokens
	client        *http.Client
	unused        testcluster.Cluster
	started       []*member
	calls         []loggedCall
}

// member is a node of a cluster.
type member struct {
	*testcluster.Node
	ip        string
	flags     []string      // of its first start, without --join
	storeLink *pgtest.Proxy // its way to PostgreSQL
	logOffset int64         // how much of its log is in cluster.calls
}

// start starts the first nodes.
func (c *cluster) start(t *testing.T) {
	c.t = t
	c.bridge = netns.NewBridge(t)
	c.unused = testcluster.New(t, maxNodes)
	c.token, c.tokens = createTokens(t, c.unused)
	roots := x509.NewCertPool()
	if c.ca != nil {
		pem, err := os.ReadFile(c.ca.File)
		check(t, err)
		roots.AppendCertsFromPEM(pem)
	}
	c.client = &http.Client{Timeout: testcluster.Timeout, Transport: &http.Transport{
		DialContext: netns.Dial, TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "localhost"},
	}}
	if c.postgres == nil {
		c.unused.InitEmbedded()
	} else {
		var err error
		_, c.database, err = c.postgres.Database()
		check(t, err)
	}
	for range cmp.Or(c.size, 3) {
		c.add(t)
	}
}

func (c *cluster) scheme() string {
	if c.ca != nil {
		return "https://"
	}
	return "http://"
}

// add starts a node on a new host, and waits until it is ready.
func (c *cluster) add(t *testing.T, flags ...string) *member {
	m := c.launch(t, flags...)
	c.waitReady(t, m)
	return m
}

// addOn is like add for an existing host.
func (c *cluster) addOn(t *testing.T, host *netns.Namespace, ip string, flags ...string) *member {
	m := c.launchOn(t, host, ip, flags...)
	c.waitReady(t, m)
	return m
}

// launch is like add, but does not wait.
func (c *cluster) launch(t *testing.T, flags ...string) *member {
	host, ip := c.bridge.Attach(c.t, c.unused[0].Name), c.bridge.Address(maxNodes-len(c.unused)+1)
	host.SetAddress(t, ip)
	return c.launchOn(t, host, ip, flags...)
}

func (c *cluster) launchOn(t *testing.T, host *netns.Namespace, ip string, flags ...string) *member {
	m := &member{Node: c.unused[0], ip: ip}
	m.Program = c.program
	m.Namespace = host
	m.API = ip + ":7070"
	m.Admin = ip + ":7071"
	m.Gossip = ip + ":7946"
	c.unused = c.unused[1:]
	c.started = append(c.started, m)

	flags = append(flags, "--http", "0.0.0.0:7070", "--admin", "0.0.0.0:7071",
		"--api-tokens", c.tokens, "--log.access", "json", "--drain-grace", "3s")
	if c.ca == nil {
		flags = append(flags, "--insecure", "http")
	} else {
		// The certificate is valid neither for the node's IP address nor for another node's name.
		cert, key := filepath.Join(m.Dir, "node.pem"), filepath.Join(m.Dir, "node.key")
		c.ca.Issue(t, cert, key, time.Now().Add(time.Hour), m.Name, hostName("*", m.Name), "localhost")
		flags = append(flags, "--tls.cert", cert, "--tls.key", key)
	}
	if c.postgres == nil {
		flags = append(flags, "--store", "cluster:data")
	} else {
		link, err := pgtest.NewProxy(c.postgres)
		check(t, err)
		c.t.Cleanup(link.Close)
		m.storeLink = link
		flags = append(flags, "--store", link.URL(c.database), "--store.user", c.database)
	}
	m.flags = flags
	m.Start(append(flags, "--join", c.running()[0].Gossip)...)
	c.t.Cleanup(func() { m.Kill() }) // a graceful shutdown would outlast the links and hosts of later nodes
	return m
}

// restart stops a node unless it has exited, and starts it with additional flags. It waits until the node is ready.
// The node finds its peers through PostgreSQL.
func (c *cluster) restart(t *testing.T, m *member, flags ...string) {
	t.Helper()
	m.Start(slices.Concat(m.flags, flags, []string{"--join="})...)
	c.waitReady(t, m)
}

// running returns the nodes that have not exited, oldest first.
func (c *cluster) running() []*member {
	return slices.DeleteFunc(slices.Clone(c.started), func(m *member) bool { return m.Process != nil && m.Exited() })
}

// klatch runs a command as the operator, on the first node.
func (c *cluster) klatch(args ...string) {
	args = append(args, "--admin", c.scheme()+"localhost:7071", "--token-file", "admin.token")
	if c.ca != nil {
		args = append(args, "--ca-file", c.ca.File)
	}
	c.started[0].Run(args...)
}

// get returns a page of a node's admin listener, whose status must be 200.
func (c *cluster) get(m *member, path string) (string, error) {
	r, err := http.NewRequestWithContext(c.t.Context(), http.MethodGet, c.scheme()+m.Admin+path, nil)
	if err != nil {
		return "", err
	}
	r.Header.Set("Klatch-Client", "test")
	r.Header.Set("Authorization", "Bearer "+m.Token)
	response, err := c.client.Do(r)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s of %s: %s: %s", path, m.Name, response.Status, body)
	}
	return string(body), err
}

func (c *cluster) waitReady(t *testing.T, m *member) {
	t.Helper()
	testcluster.Eventually(t, func() error {
		if m.Exited() {
			t.Fatalf("%s has exited", m.Name)
		}
		_, err := c.get(m, "/readyz")
		return err
	})
}

func (c *cluster) metric(t *testing.T, m *member, name string, labels ...string) float64 {
	t.Helper()
	metrics, err := c.get(m, "/metrics")
	check(t, err)
	return testcluster.Metric(t, metrics, name, labels...)
}

// waitForMetric waits until all running nodes are ready, and have that value.
func (c *cluster) waitForMetric(t *testing.T, want float64, name string, labels ...string) {
	t.Helper()
	for _, m := range c.running() {
		testcluster.Eventually(t, func() error {
			if got := c.metric(t, m, name, labels...); got != want {
				return fmt.Errorf("%s%v of %s = %v, want %v", name, labels, m.Name, got, want)
			}
			return nil
		})
		c.waitReady(t, m)
	}
}

// listen opens a port on the bridge's host.
func (c *cluster) listen(t *testing.T) (listener net.Listener) {
	check(t, c.bridge.Do(func() (err error) {
		listener, err = net.Listen("tcp", c.bridge.Address(netns.BridgeHost)+":0")
		return err
	}))
	t.Cleanup(func() { listener.Close() })
	return listener
}

// loggedCall is a line of an access log.
type loggedCall struct {
	Time                                time.Time // of the response
	Seconds                             float64
	Listener, Method, Host, URI, Tenant string

	node *member
}

func (l loggedCall) began() time.Time {
	return l.Time.Add(-time.Duration(l.Seconds * float64(time.Second)))
}

// allCalls returns the calls that the nodes have logged, except for background calls.
func (c *cluster) allCalls(t *testing.T) []loggedCall {
	for _, m := range c.started {
		for line := range bytes.Lines(m.newLines(t)) {
			l := loggedCall{node: m}
			if json.Unmarshal(line, &l) == nil && l.Listener != "admin" && strings.HasPrefix(l.URI, "/v1/") &&
				!isBackground(l.URI) {
				c.calls = append(c.calls, l)
			}
		}
	}
	return c.calls
}

// newLines returns the lines that the node has logged since the last call.
func (m *member) newLines(t *testing.T) []byte {
	file, err := os.Open(m.LogFile)
	check(t, err)
	defer file.Close()
	_, err = file.Seek(m.logOffset, io.SeekStart)
	check(t, err)
	text, err := io.ReadAll(file)
	check(t, err)
	text = text[:bytes.LastIndexByte(text, '\n')+1]
	m.logOffset += int64(len(text))
	return text
}
