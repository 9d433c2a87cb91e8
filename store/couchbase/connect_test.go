package couchbase

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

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

// serveSRV responds to DNS queries until conn is closed. It knows a single SRV record.
func serveSRV(conn net.PacketConn, name, target string) {
	for buffer := make([]byte, 1500); ; {
		n, client, err := conn.ReadFrom(buffer)
		var m dnsmessage.Message
		if err != nil || m.Unpack(buffer[:n]) != nil {
			return
		}
		m.Response = true
		m.Authoritative = true
		if question := m.Questions[0]; question.Name.String() == name {
			m.Answers = []dnsmessage.Resource{{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.SRVResource{Target: dnsmessage.MustNewName(target), Port: 11207},
			}}
		}
		response, _ := m.Pack()
		_, _ = conn.WriteTo(response, client)
	}
}

// A node chooses its gossip address by the route to these servers, and Capella's host name has only an SRV record.
func TestResolveServersFollowsSRVRecord(t *testing.T) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var server sync.WaitGroup
	defer server.Wait()
	defer conn.Close()
	server.Go(func() { serveSRV(conn, "_couchbases._tcp.cb.example.", "db1.example.") })
	resolver := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = resolver })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", conn.LocalAddr().String())
	}}
	for host, want := range map[string]string{
		"cb.example": "db1.example", "cb.example:11207": "cb.example:11207", "db2.example": "db2.example",
	} {
		var c store.ServerResolver = connector{Options{TLS: true, Hosts: []string{host}}}
		if got := c.ResolveServers(); !slices.Equal(got, []string{want}) {
			t.Errorf("ResolveServers() for %s = %q, want %q", host, got, want)
		}
	}
}
