package postgres

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"go.uber.org/goleak"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	"klatch/store"
	"klatch/store/storetest"
)

// server is shared by the tests that inject no faults, each with its own database. The first call to database starts
// it.
var (
	server      *pgtest.Server
	startServer = sync.OnceValue(func() (err error) {
		server, err = pgtest.Start()
		return err
	})
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m, goleak.Cleanup(func(code int) {
		if server != nil {
			server.Close()
		}
		os.Exit(code)
	}))
}

// slowMachine sets timeouts generous enough for a loaded test machine.
const slowMachine = "&timeout=20s&connect_timeout=20"

// database returns the URL of an empty database, and its user.
func database(t testing.TB) (url, user string) {
	t.Helper()
	pgtest.Require(t)
	if err := startServer(); err != nil {
		t.Fatal(err)
	}
	url, user, err := server.Database()
	if err != nil {
		t.Fatal(err)
	}
	return url, user
}

func connect(t testing.TB, url, user string) *Store {
	t.Helper()
	connector, err := store.Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	opened, err := connector.Open(t.Context(), store.OpenOptions{User: user})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = opened.Close() })
	return opened.(*Store)
}

// tryOpen returns the error of opening a store.
func tryOpen(t *testing.T, url, user, password string) error {
	connector, err := store.Parse(url + slowMachine)
	if err != nil {
		return err
	}
	s, err := connector.Open(t.Context(), store.OpenOptions{User: user, Password: store.FixedPassword(password)})
	if err == nil {
		_ = s.Close()
	}
	return err
}

func key(id string) proto.Key { return proto.NewKey("t", proto.KindSession, id) }

func hourly(cas store.CAS) store.PutOptions { return store.PutOptions{CAS: cas, TTL: time.Hour} }

func TestConformance(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	storetest.Run(t, storetest.Harness{
		Open: func(t *testing.T) store.Store { return connect(t, url+slowMachine, user) },
	})
}

func TestNodesCreateTheTableAtOnce(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	var nodes sync.WaitGroup
	for range 8 {
		nodes.Go(func() {
			conn, err := pgx.Connect(t.Context(), url+"&user="+user)
			if err == nil {
				defer conn.Close(t.Context())
				_, _ = conn.Exec(t.Context(), inspect) // makes the backend cache that there is no table
				err = createTable(t.Context(), conn)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	nodes.Wait()
}

func TestSweeperDeletesOnlyExpiredRecords(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine, user)
	ttls := map[string]time.Duration{"old": time.Millisecond, "live": time.Hour, "forever": store.Forever}
	for id, ttl := range ttls {
		if _, err := s.Put(t.Context(), key(id), []byte("v"), store.PutOptions{TTL: ttl}); err != nil {
			t.Fatal(err)
		}
	}
	const backdate = `UPDATE klatch.records SET expires = expires - interval '3 hours' WHERE key LIKE '%old'`
	if _, err := server.Exec(user, backdate); err != nil {
		t.Fatal(err)
	}
	if err := s.sweepOnce(t.Context()); err != nil {
		t.Fatal(err)
	}
	const selectKeys = "SELECT string_agg(convert_from(key, 'UTF8'), ' ' ORDER BY key) FROM klatch.records"
	if left, err := server.Exec(user, selectKeys); err != nil || left != "t/s/forever t/s/live" {
		t.Errorf("keys after the sweep = %q, %v, want forever and live", left, err)
	}
}

func TestBehindPgBouncer(t *testing.T) {
	t.Parallel()
	testkit.Program(t, "pgbouncer")
	for _, mode := range []string{"transaction", "statement"} {
		t.Run(mode, func(t *testing.T) { useBehindPgBouncer(t, mode) })
	}
}

func useBehindPgBouncer(t *testing.T, mode string) {
	_, name := database(t)
	url, err := server.Bouncer(mode, name)
	if err != nil {
		t.Fatal(err)
	}
	const refusal = "PgBouncer refuses a setting"
	if err := tryOpen(t, url+"&work_mem=1MB", name, ""); !strings.Contains(fmt.Sprint(err), refusal) {
		t.Errorf("Open with a setting = %v, want %q", err, refusal)
	}
	url += "&keepalives_idle=30"
	stores := []*Store{connect(t, url+slowMachine, name), connect(t, url+slowMachine, name)}
	r := newRace(t, stores...)
	r.run(func() { r.progress(200) })
	if r.Failed() {
		return
	}
	for _, s := range stores {
		change := store.Change{Verb: store.Put, Key: key("changed"), PutOptions: hourly(store.Any)}
		check := store.Change{Verb: store.Check, Key: key("none"), PutOptions: hourly(store.Absent)}
		if _, err := s.Transact(t.Context(), []store.Change{change, check}); err != nil {
			t.Error(err)
		}
		listed, copied := 0, 0
		err := store.List(t.Context(), s, key(""), func(proto.Key, store.Record) error { listed++; return nil })
		if err != nil {
			t.Error(err)
		}
		err = s.Snapshot(t.Context(), func(proto.Key, []byte, time.Time) error { copied++; return nil })
		if err != nil {
			t.Error(err)
		}
		if want := len(r.keys) + 1; listed != want || copied != want {
			t.Errorf("%d records listed, %d copied, want %d", listed, copied, want)
		}
		if err := s.sweepOnce(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if mode != "statement" { // in which the test could hold no lock
		writeAmongLockedRows(t, url, name)
	}
}

func TestDurableWriteForcesSynchronousCommit(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	if _, err := server.Exec(user, "ALTER ROLE "+user+" SET synchronous_commit = off"); err != nil {
		t.Fatal(err)
	}
	s := connect(t, url+slowMachine, user)
	// A trigger records the setting of each transaction that writes.
	if _, err := server.Exec(user, `CREATE TABLE seen (setting text);
		GRANT INSERT ON seen TO `+user+`;
		CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql
		AS 'BEGIN INSERT INTO public.seen VALUES (current_setting(''synchronous_commit'')); RETURN NULL; END';
		CREATE TRIGGER see AFTER INSERT OR DELETE ON klatch.records EXECUTE FUNCTION see()`); err != nil {
		t.Fatal(err)
	}
	for _, durability := range []store.Durability{store.Relaxed, store.Durable, store.Relaxed} {
		opts := store.PutOptions{TTL: time.Hour, Durability: durability}
		if _, err := s.Put(t.Context(), key(fmt.Sprint(time.Now())), nil, opts); err != nil {
			t.Fatal(err)
		}
	}
	if seen, err := server.Exec(user, "SELECT string_agg(setting, ' ') FROM seen"); err != nil || seen != "off on off" {
		t.Errorf("synchronous_commit per write = %q, %v, want off on off", seen, err)
	}
}
