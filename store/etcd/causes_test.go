package etcd_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/store"
)

// wantCause checks that reads and writes soon name a cause, even if their caller gives up before the driver.
func wantCause(t *testing.T, name string, s store.Store, cause string) {
	t.Helper()
	var read, write error
	for range 60 {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		var reading sync.WaitGroup
		reading.Go(func() { _, read = s.Get(ctx, key("a")) })
		_, write = s.Put(ctx, key("a"), nil, store.PutOptions{TTL: time.Hour})
		reading.Wait()
		cancel()
		if strings.Contains(fmt.Sprint(read), cause) && strings.Contains(fmt.Sprint(write), cause) {
			return
		}
	}
	t.Errorf("%s: Get() = %v, Put() = %v, want both to name %q", name, read, write, cause)
}

func TestErrorsNameTheCause(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	authority, dir := testcert.New(t), t.TempDir()
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	authority.Issue(t, cert, key, time.Now().Add(time.Hour), "etcd", "localhost")
	_, plain := serve(t, func(*embed.Config) {})
	_, numeric := serve(t, func(config *embed.Config) {
		config.ListenClientUrls[0].Scheme = "https"
		config.ClientTLSInfo = transport.TLSInfo{
			CertFile: cert, KeyFile: key, TrustedCAFile: authority.File, ClientCertAuth: true,
		}
	})
	secured, trust := strings.Replace(numeric, "127.0.0.1", "localhost", 1), "?cacert="+authority.File
	var cases sync.WaitGroup
	defer cases.Wait()
	for name, c := range map[string]struct{ url, cause string }{
		"refused":               {"etcd://127.0.0.1:1", "connection refused"},
		"unknown host":          {"etcd://no..host", "no such host"},
		"untrusted":             {"etcds://" + secured, "unknown authority"},
		"wrong name":            {"etcds://" + numeric + trust, "certificate for 127.0.0.1"},
		"no client certificate": {"etcds://" + secured + trust, "client certificate"},
		"plaintext to TLS":      {"etcd://" + secured, "etcds://"},
		"TLS to plaintext":      {"etcds://" + plain, "handshake failed"},
	} {
		for _, user := range []string{"", "app"} {
			cases.Go(func() {
				s, err := connect(t, c.url, store.OpenOptions{User: user, Password: store.FixedPassword(user)})
				if err != nil {
					t.Errorf("%s: Open() = %v, want a store that keeps trying", name, err)
					return
				}
				wantCause(t, name+" "+user, s, c.cause)
			})
		}
	}
}

func TestErrorsNameALaterCause(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	server, address := serve(t, func(*embed.Config) {})
	s, err := connect(t, "etcd://"+address, store.OpenOptions{})
	if err != nil {
		t.Fatal(err)
	}
	put(t, s, "a", time.Hour)
	if _, err := v3client.New(server.Server).MemberAdd(t.Context(), []string{"http://127.0.0.1:1"}); err != nil {
		t.Fatal(err)
	}
	wantCause(t, "one of two members runs", s, "no leader")
}
