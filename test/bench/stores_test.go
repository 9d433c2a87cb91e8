//go:build e2e && linux

package bench

import (
	"bytes"
	"flag"
	"log"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/embed"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

var (
	delay     = flag.Duration("delay", 5*time.Millisecond, "round-trip `time` that Network adds to the store")
	couchbase = flag.String("couchbase", "", "space-separated `URLs` of empty collections on single servers, one for "+
		"each cluster that Network starts. The credentials come from the environment. Default: the simulator")
)

// remoteStore starts an empty store behind a delay. It returns the URL and the environment for a node.
type remoteStore func(*testing.B) (address string, env []string)

func startPostgres(b *testing.B) (string, []string) {
	direct, name := startDurablePostgres(b)
	proxy := startDelay(b, "unix", postgresSocket(direct), *delay)
	return "postgres://" + proxy + "/" + name + "?sslmode=disable", []string{"KLATCH_STORE_USER=" + name}
}

// postgresSocket returns the path of the socket behind a URL of [startDurablePostgres].
func postgresSocket(url string) string {
	_, dir, _ := strings.Cut(url, "host=")
	return dir + "/.s.PGSQL.5432"
}

func startEtcd(b *testing.B) (string, []string) {
	address := testkit.ReserveAddress(b)
	testcluster.Start(b, exec.Command(os.Args[0], "etcd", address, b.TempDir())).WaitListening(address)
	return "etcd://" + startDelay(b, "tcp", address, *delay), nil
}

// serveEtcd runs a single etcd member. Unlike that of package etcdtest, it syncs its writes.
func serveEtcd(address, dir string) {
	config := embed.NewConfig()
	config.Dir = dir
	config.LogLevel = "error"
	config.ListenClientUrls = []url.URL{{Scheme: "http", Host: address}}
	config.AdvertiseClientUrls = config.ListenClientUrls
	config.ListenPeerUrls = nil
	server, err := embed.StartEtcd(config)
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(<-server.Err())
}

// couchbaseStores returns a remoteStore that uses each URL of -couchbase once, or else starts simulators.
func couchbaseStores() remoteStore {
	unused := strings.Fields(*couchbase)
	return func(b *testing.B) (direct string, env []string) {
		switch {
		case *couchbase == "":
			direct = testcluster.StartCouchbase(b).URL
			env = testcluster.CouchbaseEnv()
		case len(unused) == 0:
			b.Fatal("-couchbase has too few URLs")
		default:
			direct, unused = unused[0], unused[1:]
		}
		parsed, err := url.Parse(direct)
		check(b, err)
		parsed.Host = startDelay(b, "tcp", parsed.Host, *delay)
		return parsed.String(), env
	}
}

// startDelay starts a TCP proxy that delays the responses of a server, and returns its address.
func startDelay(b *testing.B, network, address string, delay time.Duration) string {
	l := new(link)
	l.delay.Store(int64(delay))
	return l.to(b, network, address)
}

// link is the network between a client and its servers.
type link struct {
	delay      atomic.Int64 // of a response, as a [time.Duration]
	roundTrips atomic.Int64 // requests that were in flight on one connection at the same time count once
}

// to starts a TCP proxy for a server, and returns its address.
func (l *link) to(b *testing.B, network, address string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(b, err)
	dial := func() (net.Conn, error) {
		conn, err := net.Dial(network, address)
		return serverConn{&countedConn{Conn: conn, link: l}, listener.Addr()}, err
	}
	testkit.Relay(b, listener, dial, func() time.Duration { return time.Duration(l.delay.Load()) })
	return listener.Addr().String()
}

// countedConn is a connection to a server. It counts a round trip whenever the server begins to respond.
type countedConn struct {
	net.Conn
	link    *link
	waiting atomic.Bool
}

func (c *countedConn) Write(p []byte) (int, error) {
	c.waiting.Store(true)
	return c.Conn.Write(p)
}

func (c *countedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.waiting.Swap(false) {
		c.link.roundTrips.Add(1)
	}
	return n, err
}

// serverConn puts the port of the proxy into Couchbase's cluster map, which would otherwise lead the client around it.
// The map must be compact, uncompressed JSON. startCrowd verifies that the delay applies.
type serverConn struct {
	net.Conn
	proxy net.Addr
}

func (c serverConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if bytes.Contains(p[:n], []byte(`"nodesExt"`)) {
		port := func(a net.Addr) []byte { return []byte(":" + testcluster.Port(a.String())) }
		copy(p, bytes.ReplaceAll(p[:n], port(c.RemoteAddr()), port(c.proxy))) // both have five digits
	}
	return n, err
}
