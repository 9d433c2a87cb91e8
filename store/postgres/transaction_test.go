package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"

	"klatch/internal/testkit"
	"klatch/proto"
	"klatch/store"
)

func TestTransactIsAtomic(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine, user)
	put := func(id, value string, cas store.CAS) store.Change {
		return store.Change{Verb: store.Put, Key: key(id), Value: []byte(value), PutOptions: hourly(cas)}
	}
	check := func(id string, cas store.CAS) store.Change {
		return store.Change{Verb: store.Check, Key: key(id), PutOptions: store.PutOptions{CAS: cas}}
	}
	remove := func(id string, cas store.CAS) store.Change {
		return store.Change{Verb: store.Delete, Key: key(id), PutOptions: store.PutOptions{CAS: cas}}
	}
	tokens, err := s.Transact(t.Context(), []store.Change{
		put("b", "1", store.Absent), check("c", store.Absent), put("a", "2", store.Any),
	})
	if err != nil || len(tokens) != 3 || tokens[1] != 0 {
		t.Fatalf("Transact = %v, %v, want 3 CAS values, with 0 for the check", tokens, err)
	}
	a, b := tokens[2], tokens[0]
	for name, condition := range map[string]store.Change{
		"put absent":    put("b", "x", store.Absent),
		"put exact":     put("b", "x", 12345),
		"put missing":   put("c", "x", 12345),
		"delete":        remove("b", 12345),
		"check":         check("b", 12345),
		"check absent":  check("b", store.Absent),
		"check missing": check("c", 12345),
	} {
		for _, changes := range [][]store.Change{{put("a", "y", a), condition}, {condition, put("a", "y", a)}} {
			if _, err := s.Transact(t.Context(), changes); !errors.Is(err, store.ErrConflict) {
				t.Errorf("%s: Transact = %v, want ErrConflict", name, err)
			}
		}
	}
	valid := []store.Change{check("b", b), remove("a", a), remove("none", store.Any)}
	if _, err := s.Transact(t.Context(), valid); err != nil {
		t.Error(err)
	}
	if _, err := s.Get(t.Context(), key("a")); !errors.Is(err, store.ErrNotFound) {
		t.Errorf("Get of a deleted record = %v, want ErrNotFound", err)
	}
	if left, err := server.Exec(user, "SELECT count(*) FROM klatch.records"); err != nil || left != "1" {
		t.Errorf("row count = %s, %v, want 1", left, err)
	}
}

// TestTransactionsAreSerializable checks for write skew: two transactions read both records and write one each, so only
// one may commit.
func TestTransactionsAreSerializable(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	stores := []*Store{connect(t, url+slowMachine, user), connect(t, url+slowMachine, user)}
	for round := range 100 {
		keys := []proto.Key{key(fmt.Sprint("x", round)), key(fmt.Sprint("y", round))}
		read := []store.CAS{store.Absent, store.Absent} // odd rounds start without records
		for i := range keys {
			if round%2 == 1 {
				break
			}
			var err error
			if read[i], err = stores[0].Put(t.Context(), keys[i], nil, hourly(store.Absent)); err != nil {
				t.Fatal(err)
			}
		}
		var running sync.WaitGroup
		var winners atomic.Int32
		for i, s := range stores {
			running.Go(func() {
				_, err := s.Transact(t.Context(), []store.Change{
					{Verb: store.Put, Key: keys[i], PutOptions: hourly(read[i])},
					{Verb: store.Check, Key: keys[1-i], PutOptions: store.PutOptions{CAS: read[1-i]}},
				})
				if err == nil {
					winners.Add(1)
				} else if !errors.Is(err, store.ErrConflict) {
					t.Error(err)
				}
			})
		}
		running.Wait()
		if winners.Load() != 1 {
			t.Fatalf("round %d: %d transactions succeeded, want one", round, winners.Load())
		}
	}
}

// transactTogether runs transactions as one batch, and returns their errors.
func transactTogether(t *testing.T, s *Store, transactions [][]store.Change) []error {
	t.Helper()
	errs := make([]error, len(transactions))
	var running sync.WaitGroup
	defer running.Wait()
	defer occupy(t, s)()
	for i, changes := range transactions {
		running.Go(func() { _, errs[i] = s.Transact(t.Context(), changes) })
	}
	testkit.WaitFor(t, maxWait, "queued transactions", func() bool { return s.transactions.Len() == len(errs) })
	return errs
}

// TestBatchedTransactionsConflictOnlyWithCommittedOnes generates batches in which transactions compete to create pairs
// of records. Some are bound to fail at their last step, after they have written both.
func TestBatchedTransactionsConflictOnlyWithCommittedOnes(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine+"&pool_max_conns=1", user)
	for seed := range uint64(30) {
		random := rand.New(rand.NewPCG(seed, 0))
		transactions := make([][]store.Change, 2+random.IntN(20))
		for i := range transactions {
			for _, n := range random.Perm(12)[:2] {
				transactions[i] = append(transactions[i], store.Change{
					Verb: store.Put, Key: key(fmt.Sprint(seed, n)), Value: []byte{byte(i)},
					PutOptions: hourly(store.Absent),
				})
			}
			condition := []store.CAS{store.Absent, 12345}[random.IntN(2)]
			check := store.Change{Verb: store.Check, Key: key("missing"), PutOptions: hourly(condition)}
			transactions[i] = append(transactions[i], check)
		}
		for i, got := range transactTogether(t, s, transactions) {
			changes := transactions[i]
			records, err := s.GetMany(t.Context(), []proto.Key{changes[0].Key, changes[1].Key})
			if err != nil {
				t.Fatal(err)
			}
			written := 0
			mustFail := changes[2].CAS != store.Absent
			for _, record := range records {
				if bytes.Equal(record.Value, changes[0].Value) {
					written++
				} else if record.CAS != store.Absent {
					mustFail = true
				}
			}
			want, wantWritten := error(nil), 2
			if mustFail {
				want, wantWritten = store.ErrConflict, 0
			}
			if !errors.Is(got, want) || written != wantWritten {
				t.Errorf("seed %d: Transact = %v and wrote %d, want %v and %d", seed, got, written, want, wantWritten)
			}
		}
	}
}

func TestTransactionsShareACommit(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine+"&pool_max_conns=1", user)
	var transactions [][]store.Change
	for i := range 64 {
		condition := []store.CAS{store.Absent, 12345}[i%2]
		change := store.Change{Verb: store.Put, Key: key(fmt.Sprint(i)), PutOptions: hourly(condition)}
		transactions = append(transactions, []store.Change{change})
	}
	transactTogether(t, s, transactions)
	got := must(t, server, user, "SELECT count(*) || ' in ' || count(DISTINCT xmin::text) FROM klatch.records")
	if got != "32 in 1" {
		t.Errorf("records in commits = %s, want 32 in 1", got)
	}
}

func TestFrequentConflictsDoNotRollBatchesBack(t *testing.T) {
	t.Parallel()
	url, user := database(t)
	s := connect(t, url+slowMachine+"&pool_max_conns=1", user)
	must(t, server, user, "ALTER TABLE klatch.records ADD attempt serial") // a sequence survives rollbacks
	const batches, size = 10, 8
	for batch := range batches {
		transactions := [][]store.Change{{{Verb: store.Put, Key: key("stale"), PutOptions: hourly(12345)}}}
		for i := range size {
			change := store.Change{Verb: store.Put, Key: key(fmt.Sprint(batch, i)), PutOptions: hourly(store.Absent)}
			transactions = append(transactions, []store.Change{change})
		}
		transactTogether(t, s, transactions)
	}
	got := must(t, server, user, "SELECT count(*) || ' of ' || max(attempt) FROM klatch.records")
	if want := fmt.Sprint(batches*size, " of ", (batches+2)*size); got != want {
		t.Errorf("committed inserts = %s, want %s", got, want)
	}
}
