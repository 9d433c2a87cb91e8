package couchbase

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/couchbase/gocbcore/v10/memd"

	"klatch/internal/testkit"
	"klatch/store"
	"klatch/store/couchbase"
	"klatch/test/couchbase/cbnode"
)

// closedPort refuses connections.
const closedPort = 1

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func writeFile(t *testing.T, content []byte) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	noError(t, os.WriteFile(path, content, 0o600))
	return path
}

// wantUsable writes through gocb, and scans on direct connections.
func wantUsable(t *testing.T, o couchbase.Options) {
	t.Helper()
	s := open(t, o)
	_, err := s.Put(t.Context(), key("k"), nil, hourly(store.Any))
	noError(t, err)
	if got, err := s.Count(t.Context(), key("")); got != 1 || err != nil {
		t.Errorf("Count = %d, %v, want 1", got, err)
	}
}

// wantAdvice waits until Open or a read fails with all the texts. No error may advise a failover.
func wantAdvice(t *testing.T, o couchbase.Options, texts ...string) {
	t.Helper()
	o.StartWait = 50 * time.Millisecond
	s, err := couchbase.Open(t.Context(), o)
	if err == nil {
		defer closeStore(t, s)
	}
	testkit.Eventually(t, maxWait, func() error {
		if s != nil {
			_, err = s.Get(t.Context(), key("k"))
		}
		if strings.Contains(fmt.Sprint(err), "fail it over") {
			t.Fatalf("got %v, want no advice to fail over", err)
		}
		for _, want := range texts {
			if !strings.Contains(fmt.Sprint(err), want) {
				return fmt.Errorf("got %v, want %q", err, want)
			}
		}
		return nil
	})
}

func TestOpenExplainsAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	closed := func(int) int { return closedPort }
	for name, c := range map[string]struct {
		bucket      cbnode.Options
		network     string
		cause, cure string
		curedBy     string // the network with which the store then works
	}{
		"mapped port": {
			bucket: cbnode.Options{AdvertisedPort: closedPort},
			cause:  "the addresses that it advertises, 127.0.0.1:1", cure: "setting-alternate-address",
		},
		"mapped port with alternate address": {
			bucket: cbnode.Options{AdvertisedPort: closedPort, AlternatePort: samePort}, network: "default",
			cause: "the addresses that it advertises, 127.0.0.1:1", cure: "network=external", curedBy: "external",
		},
		"alternate address": {
			bucket: cbnode.Options{AlternatePort: closed}, network: "external",
			cause: "alternate addresses that it advertises, 127.0.0.1:1", cure: "network=default", curedBy: "default",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := options(t, startNode(t, c.bucket), slowMachine)
			o.Network = c.network
			wantAdvice(t, o, c.cause, c.cure)
			if c.curedBy != "" {
				o.Network = c.curedBy
				wantUsable(t, o)
			}
		})
	}
}

const incompleteAlternate = "is missing or incomplete: set it with couchbase-cli setting-alternate-address"

func samePort(port int) int { return port }

func TestOpenExplainsMissingAlternatePort(t *testing.T) {
	t.Parallel()
	for _, port := range []string{"kv", "mgmt", "kvSSL", "mgmtSSL"} {
		cluster := startNode(t, cbnode.Options{AlternatePort: samePort, TLS: strings.HasSuffix(port, "SSL")})
		cluster.Server(0).Unmap(port)
		o := options(t, cluster, slowMachine+"&network=external")
		if o.TLS {
			o.CAFile = writeFile(t, cluster.CertificatePEM())
		}
		wantAdvice(t, o, incompleteAlternate)
	}
}

// gocb leaves such a server out of its map, which then looks as if a failover had lost vBuckets.
func TestServerWithoutAlternateAddressIsExplained(t *testing.T) {
	t.Parallel()
	for server := range 3 {
		cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2, AlternatePort: samePort})
		o := options(t, cluster, slowMachine+"&network=external")
		running := open(t, o)
		cluster.Server(server).Unmap("kv", "mgmt")
		wantAdvice(t, o, "127.0.0.1 "+incompleteAlternate)
		testkit.WaitFor(t, maxWait, "the address as the cause", func() bool {
			return strings.Contains(fmt.Sprint(running.Diagnose(), running.Writable(key("k"))), incompleteAlternate)
		})
	}
}

func TestOpenRefusesAdvertisedAddressOfOtherCluster(t *testing.T) {
	t.Parallel()
	for _, servers := range []int{1, 3} {
		other := startNode(t, cbnode.Options{Servers: servers})
		port := netip.MustParseAddrPort(other.Server(0).Address()).Port()
		cluster := startNode(t, cbnode.Options{AdvertisedPort: int(port)})
		wantAdvice(t, options(t, cluster, slowMachine), "different clusters", "setting-alternate-address")
		if got := other.Requests(memd.CmdSet); got != 0 {
			t.Errorf("the other cluster got %d writes, want 0", got)
		}
	}
}

func TestOpenNamesSilentAddressBeforeConnectTimeout(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer silent.Close()
	cluster := startNode(t, cbnode.Options{AdvertisedPort: silent.Addr().(*net.TCPAddr).Port})
	wantAdvice(t, options(t, cluster, "connect-timeout=1m"), "advertises, "+silent.Addr().String(), "mapped port")
}

// A cluster that accepts only TLS closes its plaintext port, and hangs up on plaintext at the other.
func TestOpenExplainsTLSOnlyCluster(t *testing.T) {
	t.Parallel()
	o := options(t, startNode(t, cbnode.Options{TLS: true}), slowMachine)
	o.TLS = false
	wantAdvice(t, o, "only one side uses TLS", "couchbases://")
	o.Hosts = []string{fmt.Sprint("127.0.0.1:", closedPort)}
	wantAdvice(t, o, "accepts only TLS", "couchbases://")
}

func TestOpenExplainsCertificateForOtherName(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{TLS: true})
	o := options(t, cluster, slowMachine)
	o.CAFile = writeFile(t, cluster.CertificatePEM())
	wantUsable(t, o)
	o.Hosts = []string{strings.Replace(o.Hosts[0], "127.0.0.1", "localhost", 1)}
	wantAdvice(t, o, "certificate for another name", "use the name that it lists")
}

func TestCapellaCAIsTrustedWithoutCAFile(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{TLS: true})
	o := options(t, cluster, slowMachine)
	o.CapellaCA = string(cluster.CertificatePEM())
	wantUsable(t, o)
	o.CAFile = writeFile(t, startNode(t, cbnode.Options{TLS: true}).CertificatePEM())
	wantAdvice(t, o, "cannot be verified")
}

// clientCertificate adds a self-signed certificate for the user to trusted, and returns its parameters for the URL.
func clientCertificate(t *testing.T, user string, trusted *x509.CertPool) string {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	noError(t, err)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: user}, NotAfter: time.Now().AddDate(1, 0, 0)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	noError(t, err)
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	noError(t, err)
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	trusted.AppendCertsFromPEM(certificate)
	return "&cert-file=" + writeFile(t, certificate) +
		"&key-file=" + writeFile(t, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))
}

func TestClientCertificates(t *testing.T) {
	t.Parallel()
	trusted := x509.NewCertPool()
	valid := clientCertificate(t, "klatch", trusted)
	unknownUser := clientCertificate(t, "nobody", trusted)
	unknownCA := clientCertificate(t, "klatch", x509.NewCertPool())
	cluster := startNode(t, cbnode.Options{
		TLS: true, ClientCAs: trusted,
		Users: map[string]cbnode.Privileges{"klatch": cbnode.Read | cbnode.Write | cbnode.Scan | cbnode.Manage},
	})
	// The collection is missing, so Open also needs the REST API.
	common := slowMachine + inCollection + "&ca-file=" + writeFile(t, cluster.CertificatePEM())
	withoutPassword := func(certificate string) couchbase.Options {
		o, err := couchbase.ParseURL(cluster.URL() + "?" + common + certificate)
		noError(t, err)
		return o
	}
	wantAdvice(t, options(t, cluster, common), "requires a client certificate", "cert-file and key-file")
	wantAdvice(t, withoutPassword(unknownCA), "rejects the client certificate")
	wantAdvice(t, withoutPassword(unknownUser), "names none of its users")
	wantAdvice(t, withoutPassword("&cert-file=missing&key-file=missing"), "cert-file and key-file: open missing")
	wantAdvice(t, withoutPassword("&cert-file=missing"), "needs both")
	if _, err := couchbase.Open(t.Context(), options(t, cluster, common+valid)); !errors.Is(err, store.ErrInvalid) {
		t.Errorf("Open with a certificate and a password = %v, want ErrInvalid", err)
	}
	wantUsable(t, withoutPassword(valid))
}

func TestOpenServesHealthyVBucketsWhileServerIsDown(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*cbnode.Server){
		"crashed": (*cbnode.Server).Crash, "frozen": (*cbnode.Server).Freeze,
	} {
		for server := range 3 {
			t.Run(fmt.Sprint(name, " server ", server), func(t *testing.T) {
				t.Parallel()
				cluster, _ := provision(t, cbnode.Options{}, 0)
				victim := cluster.Server(server)
				fail(victim)
				s := open(t, options(t, cluster, "start-wait=20s"+inCollection))
				testkit.WaitFor(t, maxWait, "the server as the cause", func() bool {
					return strings.Contains(s.Diagnose().Partial, victim.Address())
				})
				if got := s.Diagnose().Partial; strings.Contains(got, "fail it over") {
					t.Errorf("the problem is %q, want no advice to fail over a server that was never reached", got)
				}
				for i := range 20 {
					k := key(fmt.Sprint(i))
					testkit.WaitFor(t, maxWait, "a write, unless its server is down", func() bool {
						_, err := s.Put(t.Context(), k, nil, hourly(store.Any))
						return (err != nil) == (cluster.Active(k.Wire()) == victim)
					})
				}
			})
		}
	}
}

func TestOpenCreatesCollectionWhileFirstServerIsDown(t *testing.T) {
	t.Parallel()
	cluster := startNode(t, cbnode.Options{Servers: 3, Replicas: 2})
	cluster.Server(0).Crash()
	s := open(t, options(t, cluster, slowMachine+inCollection))
	testkit.WaitFor(t, maxWait, "a partial outage", func() bool { return s.Diagnose().Partial != "" })
}
