package storetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

// transactions are the tests of Transact.
var transactions = []part{
	{"Transact", (*suite).transact},
	{"TransactAllOrNothing", (*suite).transactAllOrNothing},
	{"TransactExpired", (*suite).transactExpired},
	{"TransactInvalid", (*suite).transactInvalid},
	{"TransactSizes", (*suite).transactSizes},
	{"TransactContext", (*suite).transactContext},
	{"TransactClosed", (*suite).transactClosed},
	{"AppliedOnce", (*suite).appliedOnce},
	{"Transfers", (*suite).transfers},
	{"WriteSkew", (*suite).writeSkew},
	{"WriteSkewOfAbsent", (*suite).writeSkewOfAbsent},
}

func (s *suite) change(verb store.Verb, id, value string, cas store.CAS) store.Change {
	c := store.Change{Verb: verb, Key: s.key(id), PutOptions: store.PutOptions{CAS: cas}}
	if verb == store.Put {
		c.Value, c.TTL = []byte(value), time.Hour
	}
	return c
}

// commit runs a transaction that must succeed.
func (s *suite) commit(changes ...store.Change) []store.CAS {
	s.Helper()
	written, err := s.store.Transact(s.ctx, changes)
	if err != nil {
		s.Fatalf("transact: %v", err)
	}
	if len(written) != len(changes) {
		s.Fatalf("Transact of %d changes returned %d CAS values", len(changes), len(written))
	}
	return written
}

// refuses runs a transaction that must fail with want.
func (s *suite) refuses(want error, changes ...store.Change) {
	s.Helper()
	_, err := s.store.Transact(s.ctx, changes)
	s.wantsError(err, want)
}

func (s *suite) transact() {
	s.commit()
	checked := s.put(s.key("checked"), "1", hourly(store.Any))
	replaced := s.put(s.key("replaced"), "2", hourly(store.Any))
	deleted := s.put(s.key("deleted"), "3", hourly(store.Any))
	written := s.commit(
		s.change(store.Check, "checked", "", checked),
		s.change(store.Check, "none", "", store.Absent),
		s.change(store.Put, "replaced", "new 2", replaced),
		s.change(store.Put, "created", "4", store.Absent),
		s.change(store.Put, "any", "", store.Any),
		s.change(store.Delete, "deleted", "", deleted),
		s.change(store.Delete, "was never there", "", store.Any),
	)
	s.wants(s.key("checked"), "1", checked)
	s.wantsNothing(s.key("none"))
	s.wants(s.key("replaced"), "new 2", written[2])
	s.wants(s.key("created"), "4", written[3])
	s.wants(s.key("any"), "", written[4])
	s.wantsNothing(s.key("deleted"))
	if written[2] == replaced {
		s.Errorf("CAS %d was reused", replaced)
	}
	for i, verb := range []string{0: "Check", 1: "Check", 5: "Delete", 6: "Delete"} {
		if verb != "" && written[i] != 0 {
			s.Errorf("CAS of a %s = %d, want 0", verb, written[i])
		}
	}
	s.put(s.key("created"), "5", hourly(written[3])) // a CAS from Transact is valid for other writes
}

func (s *suite) transactAllOrNothing() {
	a, b := s.put(s.key("a"), "1", hourly(store.Any)), s.put(s.key("b"), "2", hourly(store.Any))
	old := s.put(s.key("c"), "old", hourly(store.Any))
	c := s.put(s.key("c"), "3", hourly(old))
	for name, unmet := range map[string]store.Change{
		"check of an old revision":      s.change(store.Check, "c", "", old),
		"check of a missing record":     s.change(store.Check, "none", "", old),
		"check that a record is absent": s.change(store.Check, "c", "", store.Absent),
		"put over an old revision":      s.change(store.Put, "c", "x", old),
		"put over a missing record":     s.change(store.Put, "none", "x", old),
		"put where a record exists":     s.change(store.Put, "c", "x", store.Absent),
		"delete of an old revision":     s.change(store.Delete, "c", "", old),
		"delete of a missing record":    s.change(store.Delete, "none", "", old),
	} {
		s.Log(name)
		first, second := s.change(store.Put, "a", "x", a), s.change(store.Delete, "b", "", store.Any)
		third := s.change(store.Put, "new", "x", store.Any)
		s.refuses(store.ErrConflict, unmet, first, second, third)
		s.refuses(store.ErrConflict, first, second, third, unmet)
		s.wants(s.key("a"), "1", a)
		s.wants(s.key("b"), "2", b)
		s.wants(s.key("c"), "3", c)
		s.wantsNothing(s.key("new"))
		s.wantsNothing(s.key("none"))
	}
}

func (s *suite) transactExpired() {
	const ttl = time.Second
	old := s.put(s.key("k"), "old", store.PutOptions{TTL: ttl})
	s.gone(s.key("k"), ttl)
	s.refuses(store.ErrConflict, s.change(store.Check, "k", "", old), s.change(store.Put, "other", "x", store.Any))
	s.refuses(store.ErrConflict, s.change(store.Put, "k", "x", old))
	s.refuses(store.ErrConflict, s.change(store.Delete, "k", "", old))
	s.commit(s.change(store.Check, "k", "", store.Absent), s.change(store.Delete, "other", "", store.Any))
	written := s.commit(s.change(store.Put, "k", "new", store.Absent))
	s.wants(s.key("k"), "new", written[0])

	short := s.change(store.Put, "short", "x", store.Any)
	short.TTL = ttl
	s.commit(short)
	// A write waits for what the driver does after the commit, which a jump of the server's clock must not overtake.
	s.refuses(store.ErrConflict, s.change(store.Put, "short", "x", old))
	s.gone(s.key("short"), ttl)
}

func (s *suite) transactInvalid() {
	fine := s.change(store.Put, "k", "x", store.Any)
	immortal := fine
	immortal.Key, immortal.TTL = s.key("immortal"), 0
	for name, changes := range map[string][]store.Change{
		"no TTL":                    {fine, immortal},
		"one key twice":             {fine, s.change(store.Delete, "k", "", store.Any)},
		"no verb":                   {fine, {Key: s.key("x")}},
		"check without a condition": {fine, s.change(store.Check, "x", "", store.Any)},
		"delete of no record":       {fine, s.change(store.Delete, "x", "", store.Absent)},
		"no id": {
			fine, {Verb: store.Delete, Key: proto.Key{Tenant: s.tenant, Kind: proto.KindDocument}},
		},
	} {
		s.Log(name)
		s.refuses(store.ErrInvalid, changes...)
		s.wantsNothing(s.key("k"))
	}
}

func (s *suite) transactSizes() {
	var many []store.Change
	for i := range store.MaxChanges + 1 {
		many = append(many, s.change(store.Put, strconv.Itoa(i), ofLength(i%100), store.Absent))
	}
	s.refuses(store.ErrTooLarge, many...)
	s.wantsNothing(s.key("0"))
	written, err := s.store.Transact(s.ctx, many[:4*store.PortableChanges])
	if errors.Is(err, store.ErrTooLarge) {
		written = s.commit(many[:store.PortableChanges]...)
	} else if err != nil {
		s.Fatal(err)
	}
	for i, cas := range written {
		s.wants(s.key(strconv.Itoa(i)), ofLength(i%100), cas)
	}

	const half = store.MaxValueBytes / 2
	s.refuses(store.ErrTooLarge,
		s.change(store.Put, "a", ofLength(half), store.Any), s.change(store.Put, "b", ofLength(half+1), store.Any))
	s.wantsNothing(s.key("a"))
	written = s.commit(
		s.change(store.Put, "a", ofLength(half), store.Any), s.change(store.Put, "b", ofLength(half), store.Any))
	s.wants(s.key("b"), ofLength(half), written[1])
}

// appliedOnce races many attempts of one operation. Each commits an idempotency record atomically with its write, so
// exactly one must succeed.
func (s *suite) appliedOnce() {
	errs := make([]error, 16)
	var attempts sync.WaitGroup
	for i := range errs {
		attempts.Go(func() {
			_, errs[i] = s.store.Transact(s.ctx, []store.Change{
				s.change(store.Put, strconv.Itoa(i), "x", store.Any), s.change(store.Put, "receipt", "", store.Absent),
			})
		})
	}
	attempts.Wait()
	applied := 0
	for i, err := range errs {
		if err == nil {
			applied++
			continue
		}
		s.wantsError(err, store.ErrConflict)
		s.wantsNothing(s.key(strconv.Itoa(i)))
	}
	if applied != 1 {
		s.Errorf("the operation was applied %d times, want 1", applied)
	}
}

func (s *suite) transactContext() {
	ctx, cancel := context.WithCancel(s.ctx)
	cancel()
	_, err := s.store.Transact(ctx, []store.Change{s.change(store.Put, "k", "x", store.Any)})
	s.wantsError(err, store.ErrUnavailable)
	if !errors.Is(err, context.Canceled) {
		s.Errorf("error %v does not wrap %q", err, context.Canceled)
	}
	s.wantsNothing(s.key("k"))
}

func (s *suite) transactClosed() {
	if err := s.closer().Close(); err != nil {
		s.Fatalf("close: %v", err)
	}
	s.refuses(store.ErrUnavailable, s.change(store.Put, "k", "x", store.Any))
}

// balance reads an account.
func (s *suite) balance(id string) (int, store.CAS, error) {
	record, err := s.store.Get(s.ctx, s.key(id))
	if err != nil {
		return 0, 0, err
	}
	n, err := strconv.Atoi(string(record.Value))
	return n, record.CAS, err
}

// transfers concurrently moves amounts between a few accounts and checks that the total is conserved. It counts
// the transfers with single-record writes, which must not be lost among the transactions.
func (s *suite) transfers() {
	const accounts, writers, each = 5, 8, 20
	for i := range accounts {
		s.put(s.key(strconv.Itoa(i)), "100", hourly(store.Absent))
	}
	s.put(s.key("all transfers"), "0", hourly(store.Absent))
	transfer := func(from, to string) error {
		for {
			a, aCAS, err := s.balance(from)
			if err != nil {
				return err
			}
			b, bCAS, err := s.balance(to)
			if err != nil {
				return err
			}
			_, err = s.store.Transact(s.ctx, []store.Change{
				s.change(store.Put, from, strconv.Itoa(a-1), aCAS), s.change(store.Put, to, strconv.Itoa(b+1), bCAS),
			})
			if !errors.Is(err, store.ErrConflict) {
				return err
			}
		}
	}
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			random := rand.New(rand.NewPCG(1, uint64(w)))
			for range each {
				from := random.IntN(accounts)
				to := (from + 1 + random.IntN(accounts-1)) % accounts
				if err := transfer(strconv.Itoa(from), strconv.Itoa(to)); err != nil {
					s.Error(err)
					return
				}
				if err := s.increment("all transfers"); err != nil {
					s.Error(err)
				}
			}
		})
	}
	running.Wait()
	sum := 0
	for i := range accounts {
		n, _, err := s.balance(strconv.Itoa(i))
		if err != nil {
			s.Fatal(err)
		}
		sum += n
	}
	if sum != accounts*100 {
		s.Errorf("the sum of the accounts is %d, want %d", sum, accounts*100)
	}
	if n, _, err := s.balance("all transfers"); err != nil || n != writers*each {
		s.Errorf("the count of transfers is %d, %v, want %d", n, err, writers*each)
	}
}

// writeSkew races two transactions that each check the record the other writes. Only one may commit.
func (s *suite) writeSkew() {
	for round, began := 0, time.Now(); round < 4*rounds() && time.Since(began) < s.h.Timeout/3; round++ {
		a, b := fmt.Sprint("a", round), fmt.Sprint("b", round)
		cas := map[string]store.CAS{
			a: s.put(s.key(a), "on call", hourly(store.Absent)),
			b: s.put(s.key(b), "on call", hourly(store.Absent)),
		}
		winners := s.compete(store.ErrConflict, func(i int) error {
			leaves, stays := a, b
			if i%2 == 0 {
				leaves, stays = b, a
			}
			_, err := s.store.Transact(s.ctx, []store.Change{
				s.change(store.Put, leaves, "off", cas[leaves]), s.change(store.Check, stays, "", cas[stays]),
			})
			return err
		})
		if winners != 1 {
			s.Fatalf("round %d: %d transactions committed, want 1", round, winners)
		}
	}
}

// writeSkewOfAbsent is like writeSkew, for records that do not exist yet.
func (s *suite) writeSkewOfAbsent() {
	for round, began := 0, time.Now(); round < 4*rounds() && time.Since(began) < s.h.Timeout/3; round++ {
		a, b := fmt.Sprint("a", round), fmt.Sprint("b", round)
		winners := s.compete(store.ErrConflict, func(i int) error {
			mine, other := a, b
			if i%2 == 0 {
				mine, other = b, a
			}
			_, err := s.store.Transact(s.ctx, []store.Change{
				s.change(store.Put, mine, "", store.Absent), s.change(store.Check, other, "", store.Absent),
			})
			return err
		})
		if winners != 1 {
			s.Fatalf("round %d: %d transactions committed, want 1", round, winners)
		}
	}
}
