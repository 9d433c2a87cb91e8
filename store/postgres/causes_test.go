package postgres

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/store"
)

// wantCause checks that reads and writes soon name a cause.
func wantCause(t *testing.T, s *Store, cause string) {
	t.Helper()
	var read, write error
	for range 5 {
		_, read = s.Get(t.Context(), key("a"))
		_, write = s.Put(t.Context(), key("a"), nil, hourly(store.Any))
		if strings.Contains(fmt.Sprint(read), cause) && strings.Contains(fmt.Sprint(write), cause) {
			return
		}
	}
	t.Errorf("Get() = %v, Put() = %v, want both to name %q", read, write, cause)
}

func TestErrorsNameTheCause(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	for host, cause := range map[string]string{
		"127.0.0.1:1":          "connection refused",
		"no..host":             "no such host",
		silent.Addr().String(): "no connection to 127.0.0.1",
	} {
		wantCause(t, connect(t, "postgres://"+host+"/shop?timeout=200ms", "klatch"), cause)
	}
}

func TestErrorsNameALaterCause(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const disconnect = "; SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '%[1]s'"
	for change, cause := range map[string]string{
		"ALTER ROLE %s NOLOGIN" + disconnect:                                "not permitted to log in",
		"ALTER ROLE %s CONNECTION LIMIT 0" + disconnect:                     "too many connections",
		"ALTER ROLE %s SET default_transaction_read_only = on" + disconnect: "read only",
		"REVOKE ALL ON klatch.records FROM %s" + disconnect:                 "GRANT SELECT",
	} {
		url, user := database(t)
		s := connect(t, url+slowMachine, user)
		must(t, server, user, fmt.Sprintf(change, user))
		wantCause(t, s, cause)
	}
}

func TestErrorsNameALockedTable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	url, user := database(t)
	other := connect(t, url+slowMachine, user)
	s := connect(t, url+"&timeout=1s", user)
	holdLocks(t, other, "LOCK klatch.records")
	wantCause(t, s, "lock")
}
