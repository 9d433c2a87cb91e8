package postgres

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/history"
	"klatch/internal/testkit/pgtest"
	"klatch/proto"
	"klatch/store"
)

const (
	// maxWait is how long a test waits for an event.
	maxWait = 60 * time.Second
	// faultTimeout is short, so that the driver detects faults quickly.
	faultTimeout = "&timeout=300ms&connect_timeout=1"
)

// race runs clients that contend for a few records through several stores, and records the history of their operations.
type race struct {
	*testing.T
	stores       []*Store
	recorder     *history.Recorder
	keys         []string
	acknowledged atomic.Int64
	outcomes     sync.Map // outcome → *atomic.Int64
}

// newRace returns a race with its records created.
func newRace(t *testing.T, stores ...*Store) *race {
	t.Helper()
	r := &race{T: t, stores: stores, recorder: history.NewRecorder(time.Now)}
	for i := range 8 {
		id := fmt.Sprint(t.Name(), i)
		r.keys = append(r.keys, id)
		pending := r.recorder.Begin(history.Operation{Client: "first", Key: id, Kind: history.Create, Value: "1 first"})
		testkit.WaitFor(t, maxWait, "a new record", func() bool {
			_, err := stores[0].Put(t.Context(), key(id), []byte("1 first"), hourly(store.Any))
			return err == nil
		})
		pending.End(history.Response{Outcome: history.OK, Version: 1})
	}
	return r
}

// run runs the clients until disturb returns and writes succeed again, then verifies the history and the final records.
func (r *race) run(disturb func()) {
	r.Helper()
	stop := make(chan struct{})
	var clients sync.WaitGroup
	for c := range 3 * len(r.stores) {
		clients.Go(func() { r.client(c, stop) })
	}
	disturb()
	r.progress(100)
	close(stop)
	clients.Wait()
	time.Sleep(2 * pgtest.Late) // late writes may still arrive
	final := map[string]history.Final{}
	for _, id := range r.keys {
		testkit.WaitFor(r.T, maxWait, "the last state of a record", func() bool {
			version, value, _, err := r.read(r.stores[0], "last", id)
			final[id] = history.Final{Found: true, Version: version, Value: value}
			return err == nil
		})
	}
	r.outcomes.Range(func(outcome, count any) bool { r.Log(outcome, count.(*atomic.Int64).Load()); return true })
	err := history.Check(r.recorder.History(), history.Linearizable{}, history.NothingLost{Final: final})
	if err != nil {
		r.Error(err)
	}
}

// progress waits for n more acknowledged writes.
func (r *race) progress(n int64) {
	r.Helper()
	wanted := r.acknowledged.Load() + n
	testkit.WaitFor(r.T, maxWait, fmt.Sprint(n, " acknowledged writes"), func() bool {
		return r.acknowledged.Load() >= wanted
	})
}

func (r *race) client(c int, stop <-chan struct{}) {
	random := rand.New(rand.NewPCG(1, uint64(c)))
	name := fmt.Sprint("c", c)
	s := r.stores[c%len(r.stores)]
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(random.IntN(20)) * time.Millisecond):
		}
		id := r.keys[random.IntN(len(r.keys))]
		version, _, cas, err := r.read(s, name, id)
		if err != nil {
			continue
		}
		value := fmt.Sprintf("%d %s-%d", version+1, name, n)
		pending := r.recorder.Begin(history.Operation{
			Client: name, Key: id, Kind: history.CAS, Expect: version, Value: value,
		})
		_, err = s.Put(r.Context(), key(id), []byte(value), hourly(cas))
		answer := history.Response{Outcome: outcomeOf(err)}
		if err == nil {
			answer.Version = version + 1
			r.acknowledged.Add(1)
		}
		pending.End(answer)
		r.count(answer.Outcome)
	}
}

func (r *race) count(outcome history.Outcome) {
	count, _ := r.outcomes.LoadOrStore(outcome, new(atomic.Int64))
	count.(*atomic.Int64).Add(1)
}

// read returns a record's version, value and CAS.
func (r *race) read(s *Store, client, id string) (version proto.Version, value string, cas store.CAS, err error) {
	pending := r.recorder.Begin(history.Operation{Client: client, Key: id, Kind: history.Read, Level: history.Latest})
	record, err := s.Get(r.Context(), key(id))
	if err != nil {
		if !errors.Is(err, store.ErrUnavailable) {
			r.Errorf("read: %v", err)
		}
		pending.End(history.Response{Outcome: history.Failed})
		return 0, "", 0, err
	}
	number, _, _ := strings.Cut(string(record.Value), " ")
	n, err := strconv.Atoi(number)
	pending.End(history.Response{Outcome: history.OK, Version: proto.Version(n), Value: string(record.Value)})
	return proto.Version(n), string(record.Value), record.CAS, err
}

func outcomeOf(err error) history.Outcome {
	switch {
	case err == nil:
		return history.OK
	case errors.Is(err, store.ErrConflict):
		return history.Conflict
	case errors.Is(err, store.ErrUnavailable):
		return history.Failed
	case errors.Is(err, store.ErrNotFound):
		return history.Absent
	}
	return history.Unknown
}

func TestStoreIsLinearizableUnderMessageLoss(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	url, user := database(t)
	connect(t, url+slowMachine, user) // create the table before injecting faults
	for name, fault := range pgtest.Faults {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, err := pgtest.NewProxy(server)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(proxy.Close)
			faulty := proxy.URL(user) + faultTimeout
			r := newRace(t, connect(t, faulty, user), connect(t, faulty, user))
			proxy.Cause(fault, 20)
			r.run(func() { r.progress(200); proxy.Cause(pgtest.None, 1) })
		})
	}
}

// TestServerFails injects a series of faults into a primary with a standby.
func TestServerFails(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	primary, standby, user := replicated(t)
	url := pgtest.URL(user, primary, standby) + faultTimeout
	stores := []*Store{connect(t, url, user), connect(t, url, user)}
	exec := func(t *testing.T, statements ...string) {
		for _, sql := range statements {
			if _, err := primary.Exec(user, sql); err != nil {
				t.Error(err)
			}
		}
	}
	outage := func() { time.Sleep(time.Second) } // longer than the stores' timeout
	for _, c := range []struct {
		name   string
		happen func(t *testing.T, r *race)
	}{
		{"ConnectionsAreKilled", func(t *testing.T, r *race) {
			for range 5 {
				exec(t, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'klatch'")
				r.progress(5)
			}
		}},
		{"Frozen", func(t *testing.T, r *race) {
			_ = primary.Signal(syscall.SIGSTOP)
			outage()
			_ = primary.Signal(syscall.SIGCONT)
		}},
		{"TableIsLocked", func(t *testing.T, r *race) {
			exec(t, "BEGIN; LOCK TABLE klatch.records; SELECT pg_sleep(1); COMMIT")
		}},
		{"ReadOnly", func(t *testing.T, r *race) {
			exec(t, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
			outage()
			exec(t, "ALTER SYSTEM RESET default_transaction_read_only", "SELECT pg_reload_conf()")
		}},
		{"KilledAndStartedAgain", func(t *testing.T, r *race) {
			primary.Stop()
			outage()
			if err := primary.Restart(); err != nil {
				t.Error(err)
			}
		}},
		{"FailOver", func(t *testing.T, r *race) {
			exec(t, "ALTER SYSTEM SET synchronous_standby_names = '*'", "SELECT pg_reload_conf()")
			testkit.WaitFor(t, maxWait, "a synchronous standby", func() bool {
				state, err := primary.Exec(user, "SELECT sync_state FROM pg_stat_replication")
				return err == nil && state == "sync"
			})
			cancelTheWaitForTheStandby(t, primary, standby, user)
			r.progress(50)
			_ = primary.Signal(syscall.SIGSTOP) // never resumed
			began := time.Now()
			if _, err := standby.Exec(user, "SELECT pg_promote()"); err != nil {
				t.Error(err)
			}
			promoted := time.Since(began)
			r.progress(1)
			t.Logf("promoted after %s, first write after %s", promoted, time.Since(began))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRace(t, stores...)
			r.run(func() { r.progress(50); c.happen(t, r) })
		})
	}
}

// cancelTheWaitForTheStandby checks a pitfall: after a canceled wait, PostgreSQL reports a successful commit even
// though the standby does not have it.
func cancelTheWaitForTheStandby(t *testing.T, primary, standby *pgtest.Server, user string) {
	t.Helper()
	s := connect(t, primary.URL(user)+slowMachine, user)
	_ = standby.Signal(syscall.SIGSTOP)
	defer func() { _ = standby.Signal(syscall.SIGCONT) }()
	written := make(chan error)
	go func() {
		_, err := s.Put(t.Context(), key("unconfirmed"), nil, hourly(store.Any))
		written <- err
	}()
	for {
		select {
		case err := <-written:
			if !errors.Is(err, errUnconfirmed) {
				t.Errorf("Put = %v, want errUnconfirmed", err)
			}
			return
		case <-time.After(10 * time.Millisecond):
			const cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
			if _, err := primary.Exec(user, cancel); err != nil {
				t.Error(err)
			}
		}
	}
}

// replicated starts a server with a standby, and creates a database.
func replicated(t *testing.T) (primary, standby *pgtest.Server, user string) {
	t.Helper()
	pgtest.Require(t)
	primary, err := pgtest.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(primary.Close)
	if _, user, err = primary.Database(); err != nil {
		t.Fatal(err)
	}
	if standby, err = primary.Standby(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(standby.Close)
	return primary, standby, user
}
