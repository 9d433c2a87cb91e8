package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"klatch/internal/testkit"
	"klatch/store"
)

// holdLocks runs a statement as another client of the database, and keeps its locks until release is called.
func holdLocks(t *testing.T, s *Store, sql string) (release func()) {
	t.Helper()
	other, err := s.dialer.connect(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	release = func() { _ = other.Close(context.Background()) }
	t.Cleanup(release)
	if _, err := other.Exec(t.Context(), "BEGIN; "+sql); err != nil {
		t.Fatal(err)
	}
	return release
}

func TestLockedRowsDelayOnlyTheirOwnWrites(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	writeAmongLockedRows(t, url, user)
}

// writeAmongLockedRows wants the rest of a batch to commit while rows are locked, and the blocked writes afterwards.
func writeAmongLockedRows(t *testing.T, url, user string) {
	s := connect(t, url+slowMachine+"&pool_max_conns=1", user)
	const rows = 2 * lockWaitDivisor // too many to wait for one by one
	must(t, server, user, fmt.Sprintf(`INSERT INTO klatch.records (key, cas, value, expires)
				SELECT ('t/s/' || n)::bytea, 7, '', now() - interval '1 day' FROM generate_series(1, %d) n`, rows-1))
	unlock := holdLocks(t, s, `SELECT FROM klatch.records FOR UPDATE;
				INSERT INTO klatch.records (key, cas, value) VALUES ('t/s/0', 7, '')`)

	var blocked, free sync.WaitGroup
	write := func(group *sync.WaitGroup, id string) {
		group.Go(func() {
			if _, err := s.Put(t.Context(), key(id), nil, hourly(store.Any)); err != nil {
				t.Error(err)
			}
		})
		group.Go(func() {
			_, err := s.Transact(t.Context(), []store.Change{
				{Verb: store.Put, Key: key("-once" + id), PutOptions: hourly(store.Absent)},
				{Verb: store.Put, Key: key(id), PutOptions: hourly(store.Any)},
			})
			if err != nil {
				t.Error(id, err)
			}
		})
	}
	start := occupy(t, s)
	for n := range rows {
		write(&blocked, fmt.Sprint(n))
	}
	write(&free, "free")
	testkit.WaitFor(t, maxWait, "queued writes", func() bool {
		return s.writes.Len() > rows && s.transactions.Len() > rows
	})
	start()
	free.Wait()
	if err := s.sweepOnce(t.Context()); err != nil {
		t.Error(err)
	}
	unlock()
	blocked.Wait()
}

func TestWriteGivesUpOnALockedRow(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	holdLocks(t, connect(t, url+slowMachine, user),
		`INSERT INTO klatch.records (key, cas, value) VALUES ('t/s/a', 7, '')`)
	s := connect(t, url+"&timeout=500ms", user)
	testkit.WaitFor(t, maxWait, "a definite failure that names the lock", func() bool {
		_, err := s.Put(t.Context(), key("a"), nil, hourly(store.Any))
		return errors.Is(err, store.ErrUnavailable) && strings.Contains(err.Error(), "holds a lock")
	})
}
