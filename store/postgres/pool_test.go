package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"klatch/internal/clock"
	"klatch/internal/testkit"
	"klatch/store"
)

func TestStoreWorksWithOneConnection(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	must(t, server, user, "ALTER ROLE "+user+" CONNECTION LIMIT 1")
	useConcurrently(t, connect(t, url+slowMachine, user))
}

func TestStoreWorksWhileNewConnectionsFail(t *testing.T) {
	t.Parallel()
	for name, hangs := range map[string]bool{"at once": false, "by timeout": true} {
		t.Run(name, func(t *testing.T) {
			url, user := database(t)
			parsed, err := parse(url + slowMachine)
			if err != nil {
				t.Fatal(err)
			}
			var blocked atomic.Bool
			config := parsed.(*connector).config.ConnConfig
			dial := config.DialFunc
			config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				if !blocked.Load() {
					return dial(ctx, network, address)
				}
				if hangs {
					_ = clock.Sleep(ctx, defaultTimeout) // the dial fails either way
				}
				return nil, errors.New("blocked by a firewall")
			}
			opened, err := parsed.Open(t.Context(), store.OpenOptions{User: user})
			if err != nil {
				t.Fatal(err)
			}
			defer opened.Close()
			blocked.Store(true)
			useConcurrently(t, opened.(*Store))
		})
	}
}

// useConcurrently runs every kind of operation from many clients, and wants all to succeed.
func useConcurrently(t *testing.T, s *Store) {
	var clients sync.WaitGroup
	for i := range 64 {
		clients.Go(func() {
			k := key(fmt.Sprint(i))
			cas, err := s.Put(t.Context(), k, nil, hourly(store.Absent))
			if err == nil {
				_, err = s.Transact(t.Context(), []store.Change{{Verb: store.Put, Key: k, PutOptions: hourly(cas)}})
			}
			if err == nil {
				_, err = s.Get(t.Context(), k)
			}
			if err == nil {
				_, err = s.Count(t.Context(), k)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
}

// occupy acquires all connections of a store until release is called.
func occupy(t *testing.T, s *Store) (release func()) {
	t.Helper()
	var conns []*pgxpool.Conn
	for range s.pool.conns.Config().MaxConns {
		conn, err := s.pool.acquire(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	return func() {
		for _, conn := range conns {
			s.pool.release(conn)
		}
	}
}

func TestPoolShrinksAfterAPeak(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine+"&pool_max_conns=3", user)
	occupy(t, s)()
	count := "SELECT count(*) FROM pg_stat_activity WHERE usename = '" + user + "'"
	if got := must(t, server, user, count); got != "5" {
		t.Fatalf("%s connections after the peak, want 5", got)
	}
	s.pool.lastPeak.Add(-int64(surplusLife))
	testkit.WaitFor(t, maxWait, "two connections", func() bool {
		_, err := s.Count(t.Context(), key(""))
		return err == nil && must(t, server, user, count) == "2"
	})
}
