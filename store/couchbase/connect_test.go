package couchbase

import (
	"context"
	"errors"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/store"
)

// Docker's name server forwards SRV queries, and without a network they time out.
func TestConnectTimeoutExcludesSRVLookup(t *testing.T) {
	testkit.Integration(t)
	opts, err := ParseURL("couchbase://db.invalid/klatch?connect-timeout=1s")
	if err != nil {
		t.Fatal(err)
	}
	opts.User, opts.Password = "klatch", store.FixedPassword("password")
	if opts, err = opts.withDefaults(); err != nil {
		t.Fatal(err)
	}

	const want = "no name server"
	stallFirstQuery := sync.OnceFunc(func() { time.Sleep(opts.ConnectTimeout) })
	resolver := net.DefaultResolver // gocb takes no other
	t.Cleanup(func() { net.DefaultResolver = resolver })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		stallFirstQuery()
		return nil, errors.New(want)
	}}

	s := &Store{opts: opts}
	s.dialer.Password = opts.Password
	if _, err := s.connect(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("connect = %v, want it to get as far as the host's address, and fail with %q", err, want)
	}
}
