package etcd_test

import (
	"errors"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.uber.org/zap"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/proto"
	"klatch/store"
	"klatch/store/storetest"
)

// serve starts an etcd that listens on a local port, and returns its address. change can adjust its configuration.
func serve(t testing.TB, change func(*embed.Config)) (*server, string) {
	t.Helper()
	return startWith(t, func(config *embed.Config) {
		config.ListenClientUrls = []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
		change(config)
	})
}

func connect(t testing.TB, url string, opts store.OpenOptions) (store.Conn, error) {
	t.Helper()
	connector, err := store.Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	opts.Logger = zap.NewNop()
	conn, err := connector.Open(t.Context(), opts)
	if err == nil {
		t.Cleanup(func() {
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	return conn, err
}

func TestConformanceOverTheNetwork(t *testing.T) {
	testkit.Integration(t)
	_, address := serve(t, func(config *embed.Config) { config.MaxRequestBytes = 24 << 20 })
	clock := newClock() // serializes the tests, so that no read queues behind another test's large values
	storetest.Run(t, storetest.Harness{Advance: clock.Advance, Open: func(t *testing.T) store.Store {
		s, err := connect(t, "etcd://"+address, store.OpenOptions{Now: clock.Now})
		if err != nil {
			t.Fatal(err)
		}
		return s
	}})
}

func TestPutAboveServerLimit(t *testing.T) {
	t.Parallel()
	_, address := serve(t, func(*embed.Config) {})
	s, err := connect(t, "etcd://"+address, store.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, size := range []int{2 << 20, 10 << 20} { // rejected by etcd and by gRPC, respectively
		_, err := s.Put(t.Context(), key("large"), make([]byte, size), store.PutOptions{TTL: time.Hour})
		if !errors.Is(err, store.ErrTooLarge) || !strings.Contains(err.Error(), "--max-request-bytes") {
			t.Errorf("Put of %d bytes = %v, want ErrTooLarge naming --max-request-bytes", size, err)
		}
	}
	put(t, s, "small", time.Hour)
}

// serveWithUser is like serve, with authentication. The user app, whose password is "old", may use the prefix shop/.
func serveWithUser(t *testing.T, change func(*embed.Config)) (*server, string) {
	t.Helper()
	server, address := serve(t, func(config *embed.Config) {
		config.BcryptCost = 4 // the default takes seconds under the race detector
		change(config)
	})
	admin := v3client.New(server.Server)
	for _, step := range []func() error{
		func() error { _, err := admin.UserAdd(t.Context(), "root", "r"); return err },
		func() error { _, err := admin.UserGrantRole(t.Context(), "root", "root"); return err },
		func() error { _, err := admin.UserAdd(t.Context(), "app", "old"); return err },
		func() error { _, err := admin.RoleAdd(t.Context(), "app"); return err },
		func() error { _, err := admin.UserGrantRole(t.Context(), "app", "app"); return err },
		func() error {
			_, err := admin.RoleGrantPermission(t.Context(), "app", "shop/", clientv3.GetPrefixRangeEnd("shop/"),
				clientv3.PermissionType(clientv3.PermReadWrite))
			return err
		},
		func() error { _, err := admin.AuthEnable(t.Context()); return err },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	return server, address
}

func TestUserAndPassword(t *testing.T) {
	t.Parallel()
	server, address := serveWithUser(t, func(*embed.Config) {})
	var password atomic.Value
	password.Store("old")
	current := func() string { return password.Load().(string) }
	s, err := connect(t, "etcd://"+address+"/shop", store.OpenOptions{User: "app", Password: current})
	if err != nil {
		t.Fatal(err)
	}
	put(t, s, "a", time.Hour)

	// A new password revokes the store's token.
	change := &etcdserverpb.AuthUserChangePasswordRequest{Name: "app", Password: "secret"}
	if _, err := server.Server.UserChangePassword(server.Server.AuthStore().WithRoot(t.Context()), change); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Get(t.Context(), key("a")); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get with the old password = %v, want ErrUnavailable", err)
	}
	password.Store("secret")
	put(t, s, "b", time.Hour)

	for name, c := range map[string]struct{ url, user, password, want string }{
		"wrong password": {"/shop", "app", "wrong", "etcd authentication failed"},
		"unknown user":   {"/shop", "eve", "secret", "etcd authentication failed"},
		"no user":        {"/shop", "", "", "KLATCH_STORE_USER"},
		"no password":    {"/shop", "app", "", "KLATCH_STORE_PASSWORD"},
		"other prefix":   {"/bank", "app", "secret", "role grant-permission"},
	} {
		var err error
		for try := 0; try < 10 && err == nil; try++ { // Open succeeds if etcd is slow to respond
			opts := store.OpenOptions{User: c.user, Password: store.FixedPassword(c.password)}
			_, err = connect(t, "etcd://"+address+c.url, opts)
		}
		if !errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "wrong") {
			t.Errorf("%s: Open = %v, want ErrInvalid containing %q", name, err, c.want)
		}
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	authority, dir := testcert.New(t), t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	authority.Issue(t, cert, key, time.Now().Add(time.Hour), "etcd", "localhost")
	_, address := serve(t, func(config *embed.Config) {
		config.ListenClientUrls[0].Scheme = "https"
		config.ClientTLSInfo = transport.TLSInfo{
			CertFile: cert, KeyFile: key, TrustedCAFile: authority.File, ClientCertAuth: true,
		}
	})
	address = strings.Replace(address, "127.0.0.1", "localhost", 1)
	trusted := testcert.New(t).File // the wrong CA, until the store is open
	s, err := connect(t, "etcds://"+address+"?cacert="+trusted+"&cert="+cert+"&key="+key, store.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(authority.File, trusted); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 30*time.Second, func() error {
		_, err := s.Put(t.Context(), proto.NewKey("t", proto.KindSession, "a"), nil, store.PutOptions{TTL: time.Hour})
		return err
	})
}

// TestOpenWithServerDown checks that the store opens without a server, fails operations within its timeout, and works
// if any endpoint is up.
func TestOpenWithServerDown(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	_, address := serve(t, func(*embed.Config) {})
	put := func(s store.Store) error {
		_, err := s.Put(t.Context(), key("a"), nil, store.PutOptions{TTL: time.Hour})
		return err
	}
	closed, err := connect(t, "etcd://127.0.0.1:1", store.OpenOptions{User: "app", Password: store.FixedPassword("p")})
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	if err := put(closed); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Put = %v, want ErrUnavailable", err)
	}
	if _, err := closed.Get(t.Context(), key("a")); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("Get = %v, want ErrUnavailable", err)
	}
	if took := time.Since(began); took > 20*time.Second {
		t.Errorf("Put and Get took %s, want at most 20s", took)
	}
	if s, err := connect(t, "etcd://127.0.0.1:1,"+address, store.OpenOptions{}); err != nil || put(s) != nil {
		t.Errorf("Open or Put failed with one of two endpoints up; Open = %v", err)
	}
}

func TestURLs(t *testing.T) {
	for url, want := range map[string]string{
		"etcd://a":                          "etcd://a:2379/klatch",
		"etcd://a,b:1,[::1]:2/shop/x/":      "etcd://a:2379,b:1,[::1]:2/shop/x",
		"etcds://a?cacert=/ca.pem":          "etcds://a:2379/klatch",
		"etcd:a":                            "use etcd://HOST:PORT",
		"etcd://":                           "use etcd://HOST:PORT",
		"etcd://app:hunter2@a":              "KLATCH_STORE_PASSWORD",
		"etcd://,":                          `host`,
		"etcd://a?cacert=/ca.pem":           "etcds://",
		"etcds://a?cert=/c.pem":             "both parameters",
		"etcds://a?password=hunter2":        "unknown parameter",
		"etcds://a?cacert=/ca.pem&cacert=b": "one value",
	} {
		connector, err := store.Parse(url)
		if err == nil && connector.String() != want {
			t.Errorf("Parse(%q) = %s, want %s", url, connector, want)
		}
		if err != nil && (!errors.Is(err, store.ErrInvalid) || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "hunter2")) {
			t.Errorf("Parse(%q) = %v, want ErrInvalid containing %q", url, err, want)
		}
	}
}

func TestDescribeReportsDialErrors(t *testing.T) {
	s, err := connect(t, "etcd://127.0.0.1:1,127.0.0.1:2", store.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	text := s.(store.Describer).Describe(t.Context())
	if !strings.Contains(text, "127.0.0.1:1") || !strings.Contains(text, "connection refused") {
		t.Errorf("Describe() = %q, want the endpoint and the dial error", text)
	}
}

func TestFullnessFollowsBackendQuota(t *testing.T) {
	t.Parallel()
	server, address := serve(t, func(config *embed.Config) { config.QuotaBackendBytes = 16 << 20 })
	s, err := connect(t, "etcd://"+address, store.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ bytes, least, most int }{{1, 0, 2}, {1 << 20, 6, 40}, {1, 6, 40}} {
		if _, err := s.Put(t.Context(), key("k"), make([]byte, c.bytes), store.PutOptions{TTL: time.Hour}); err != nil {
			t.Fatal(err)
		}
		server.Server.Backend().ForceCommit()
		// Old revisions count, and so do the pages that etcd has copied but not yet freed.
		got, err := s.(store.Gauged).Fullness(t.Context())
		if percent := int(100 * got); err != nil || percent < c.least || percent > c.most {
			t.Errorf("Fullness() = %v, %v, want %d to %d%%", got, err, c.least, c.most)
		}
	}
}
