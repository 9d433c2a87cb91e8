package postgres

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/internal/testkit/pgtest"
	"klatch/store"
)

func must(t *testing.T, s *pgtest.Server, database, sql string) string {
	t.Helper()
	result, err := s.Exec(database, sql)
	if err != nil {
		t.Fatal(err)
	}
	return result
}

// TestStoreConfirmsNothingWithoutStandby interrupts a commit's wait for the standby in every possible way, over each
// kind of connection. The delete, its retry and a barrier must all fail while the standby is down.
func TestStoreConfirmsNothingWithoutStandby(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.Program(t, "pgbouncer")
	primary, standby, user := replicated(t)
	bouncer, err := primary.Bouncer("transaction", user)
	if err != nil {
		t.Fatal(err)
	}
	// Suppresses the warning about a canceled wait.
	must(t, primary, user, "ALTER ROLE "+user+" SET client_min_messages = error")
	must(t, primary, user, "ALTER ROLE "+user+" SET synchronous_commit = local")
	urls := map[string]string{"role with overrides": primary.URL(user), "PgBouncer": bouncer}
	const waiting = " FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
	ends := []string{"pg_cancel_backend", "pg_terminate_backend", "restart"}
	setup := connect(t, primary.URL(user)+slowMachine, user)
	for name := range urls {
		for _, end := range ends {
			if _, err := setup.Put(t.Context(), key(name+end), nil, hourly(store.Any)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := primary.Synchronous(); err != nil {
		t.Fatal(err)
	}
	if got := setup.Describe(t.Context()); !strings.Contains(got, "except plain updates") {
		t.Errorf("Describe() = %q, want the effect of synchronous_commit", got)
	}
	standby.Stop()

	for _, end := range ends {
		for name, url := range urls {
			if end == "restart" && name == "PgBouncer" {
				continue // PgBouncer waits 15 s before reconnecting
			}
			k := key(name + end)
			// interrupted runs a write and interrupts its wait for the standby.
			interrupted := func(what, end string, write func(*Store) error) {
				s, result := connect(t, url+slowMachine, user), make(chan error, 1)
				defer s.Close()
				go func() { result <- write(s) }()
				testkit.WaitFor(t, maxWait, "a waiting commit", func() bool {
					return len(result) > 0 || must(t, primary, user, "SELECT count(*)"+waiting) != "0"
				})
				if end != "restart" {
					must(t, primary, user, fmt.Sprintf("SELECT %s(pid)", end)+waiting)
				} else if err := primary.Restart(); err != nil {
					t.Fatal(err)
				}
				if err := <-result; !errors.Is(err, store.ErrAmbiguous) {
					t.Errorf("%s, %s: %s = %v, want ErrAmbiguous", name, end, what, err)
				}
			}
			remove := func(s *Store) error { return s.Delete(t.Context(), k, store.Any) }
			interrupted("Delete", end, remove)
			testkit.WaitFor(t, maxWait, "a visible delete", func() bool {
				_, err := setup.Get(t.Context(), k)
				return errors.Is(err, store.ErrNotFound)
			})
			interrupted("repeated Delete", ends[0], remove)
			interrupted("Barrier", ends[0], func(s *Store) error { return s.Barrier().Wait(t.Context()) })
		}
	}

	// A driver timeout must not expose the write, and further writes must be rejected.
	s := connect(t, primary.URL(user)+"&timeout=1s", user)
	durable, relaxed := hourly(store.Any), hourly(store.Any)
	relaxed.Durability = store.Relaxed
	testkit.WaitFor(t, maxWait, "refused writes", func() bool {
		_, err := s.Put(t.Context(), key("timed out"), nil, durable)
		if err == nil {
			t.Fatal("Put() = nil, want an error")
		}
		return errors.Is(err, store.ErrNoStandby)
	})
	if _, err := setup.Get(t.Context(), key("timed out")); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get() of an unconfirmed write = %v, want ErrNotFound", err)
	}
	testkit.WaitFor(t, maxWait, "a write that needs no standby", func() bool {
		_, err := s.Put(t.Context(), key("relaxed"), nil, relaxed)
		return err == nil
	})
	if got := setup.Describe(t.Context()); !strings.Contains(got, "No synchronous standby") {
		t.Errorf("Describe() = %q, want the missing standby", got)
	}

	// Follow the advice in errNoStandby.
	must(t, primary, user, "ALTER SYSTEM SET synchronous_standby_names = ''")
	must(t, primary, user, "SELECT pg_reload_conf()")
	testkit.WaitFor(t, maxWait, "a barrier", func() bool { return s.Barrier().Wait(t.Context()) == nil })
}

func TestBarrierFailsAfterFailover(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	primary, standby, user := replicated(t)
	s := connect(t, pgtest.URL(user, primary, standby)+slowMachine, user)
	before := s.Barrier()
	primary.Stop()
	must(t, standby, user, "SELECT pg_promote()")
	testkit.WaitFor(t, maxWait, "a new barrier", func() bool { return s.Barrier().Wait(t.Context()) == nil })
	if err := before.Wait(t.Context()); !errors.Is(err, store.ErrAmbiguous) {
		t.Errorf("Wait() of a barrier from before the failover = %v, want ErrAmbiguous", err)
	}
}

func TestLineageProvesTheLossOfOneWrite(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	primary, standby, user := replicated(t)
	url := pgtest.URL(user, primary, standby) + slowMachine
	if err := primary.Synchronous(); err != nil {
		t.Fatal(err)
	}
	replicatedWriter, lostWriter := connect(t, url, user), connect(t, url, user)
	if _, err := replicatedWriter.Put(t.Context(), key("kept"), nil, hourly(store.Any)); err != nil {
		t.Fatal(err)
	}
	standby.Stop()
	must(t, primary, user, "ALTER SYSTEM SET synchronous_standby_names = ''")
	must(t, primary, user, "SELECT pg_reload_conf()")
	if _, err := lostWriter.Put(t.Context(), key("lost"), nil, hourly(store.Any)); err != nil {
		t.Fatal(err)
	}
	primary.Stop()
	if err := standby.Restart(); err != nil {
		t.Fatal(err)
	}
	must(t, standby, user, "SELECT pg_promote()")
	for s, want := range map[*Store]store.Lineage{
		replicatedWriter: {Failovers: 1},
		lostWriter:       {Failovers: 1, Losses: 1},
	} {
		testkit.WaitFor(t, maxWait, "the new primary", func() bool {
			_, err := s.Get(t.Context(), key("kept"))
			return err == nil
		})
		if got := s.Lineage(); got != want {
			t.Errorf("Lineage() = %+v, want %+v", got, want)
		}
	}
}
