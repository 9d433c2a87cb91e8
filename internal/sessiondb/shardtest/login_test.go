package shardtest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// mortal is the store connection of a node that crashes after a number of writes.
type mortal struct {
	*fake.Shards

	mu     sync.Mutex // guards writes
	writes int        // until the crash
}

// send returns an error if the node has crashed before it could send an operation.
func (m *mortal) send(writes int) error {
	time.Sleep(rand.N(roundTrip)) // shuffles the concurrent writes of a step
	m.mu.Lock()
	defer m.mu.Unlock()
	m.writes -= writes
	if m.writes < 0 {
		return store.ErrUnavailable
	}
	return nil
}

func (m *mortal) Get(ctx context.Context, key proto.Key) (store.Record, error) {
	record, _, err := m.GetExpiry(ctx, key)
	return record, err
}

func (m *mortal) GetExpiry(ctx context.Context, key proto.Key) (store.Record, time.Time, error) {
	if err := m.send(0); err != nil {
		return store.Record{}, time.Time{}, err
	}
	return m.Shards.GetExpiry(ctx, key)
}

func (m *mortal) Put(ctx context.Context, key proto.Key, value []byte, opts store.PutOptions) (store.CAS, error) {
	if err := m.send(1); err != nil {
		return 0, err
	}
	return m.Shards.Put(ctx, key, value, opts)
}

func (m *mortal) Delete(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := m.send(1); err != nil {
		return err
	}
	return m.Shards.Delete(ctx, key, cas)
}

func (m *mortal) Discard(ctx context.Context, key proto.Key, cas store.CAS) error {
	if err := m.send(1); err != nil {
		return err
	}
	return m.Shards.Discard(ctx, key, cas)
}

// crashedLogin is a login of Ann on a node that crashes. She may have two sessions, and has one on her phone.
type crashedLogin struct {
	node       // survives
	victim     node
	link       *mortal
	old, phone *sessiondb.Session
	request    sessiondb.Login
	err        error // of the victim's attempt
}

func newCrashedLogin(t *testing.T, writes int, policy rules.OverLimit) *crashedLogin {
	shards := &fake.Shards{Refuse: func(fake.Method, proto.Key) error {
		time.Sleep(rand.N(roundTrip))
		return nil
	}}
	opts := sessiondb.Options{Settings: sessiondb.Settings{MaxSessions: 2, OverLimit: policy}}
	l := &crashedLogin{node: startNode(t, shards, opts), link: &mortal{Shards: shards, writes: writes}}
	l.victim = startNode(t, l.link, opts)
	l.phone = l.create(sessiondb.Draft{User: "ann"})
	l.old = l.create(sessiondb.Draft{Attributes: map[string]sessiondb.Value{"cart": sessiondb.Bytes([]byte("tea"))}})
	l.request = sessiondb.Login{User: "ann", Secret: sessiondb.Secret(strings.Repeat("s", 32))}
	l.request.ID = "request"
	return l
}

var latest = sessiondb.LoadOptions{Level: sessiondb.Latest, Passive: true}

// run makes the victim's attempt, and starts concurrent at a random step. Then the store loses what is not durable.
func (l *crashedLogin) run(concurrent func()) {
	s, err := l.victim.Load(l.t.Context(), l.old.ID(), latest)
	l.succeed(s, err)
	s.Authenticate(l.old.Token().Secret)
	var attempt sync.WaitGroup
	attempt.Go(func() { _, l.err = l.victim.Rotate(l.t.Context(), s, l.request) })
	time.Sleep(rand.N(8 * roundTrip))
	concurrent()
	attempt.Wait()
	time.Sleep(20 * roundTrip)
	l.link.Crash(func(n int) int { return rand.N(n + 1) })
}

// find returns the session that has the given ID now, or nil.
func (l *crashedLogin) find(id string) *sessiondb.Session {
	s, err := l.Load(l.t.Context(), id, latest)
	if errors.Is(err, rules.ErrNotFound) || err == nil && l.Rotated(l.t.Context(), s) {
		return nil
	}
	l.succeed(s, err)
	return s
}

func (l *crashedLogin) devices() (ids []string) {
	devices, err := users.Of(l.Scope).Devices(l.t.Context(), "ann")
	l.succeed(devices, err)
	for _, device := range devices {
		ids = append(ids, device.ID)
	}
	return ids
}

// result is what a login has changed.
type result struct{ retired, loggedIn, listed, hasCart bool }

var complete = result{true, true, true, true}

func (l *crashedLogin) result() result {
	id := l.request.Secret.ID()
	r := result{retired: l.find(l.old.ID()) == nil, listed: slices.Contains(l.devices(), id)}
	if s := l.find(id); s != nil {
		r.loggedIn = s.User() == "ann"
		_, r.hasCart = s.Get("cart")
	}
	return r
}

func (l *crashedLogin) expect(allowed ...result) result {
	l.t.Helper()
	got := l.result()
	if !slices.Contains(allowed, got) {
		l.t.Errorf("after Rotate() = %v: got %+v, want one of %+v", l.err, got, allowed)
	}
	return got
}

func (l *crashedLogin) alone() {
	l.run(func() {})
	if l.err == nil {
		l.expect(complete)
	} else {
		l.expect(result{})
	}
}

func (l *crashedLogin) withRetry() {
	l.run(func() { l.succeed(l.Rotate(l.t.Context(), l.old, l.request)) })
	l.save(l.old)
	s := l.find(l.request.Secret.ID())
	if _, hasCart := s.Get("cart"); !hasCart || !slices.Equal(l.devices(), []string{l.phone.ID(), s.ID()}) {
		l.t.Errorf("cart: %t, sessions = %v, want the cart, and the phone and %s", hasCart, l.devices(), s.ID())
	}
}

// A logout that comes second ends the new session too. A login that comes second starts an empty session.
func (l *crashedLogin) withLogout() {
	l.run(func() {
		l.succeed(l.DeleteWith(l.t.Context(), l.old.ID(), rules.DeleteOptions{Proof: l.old.Proof()}))
	})
	l.expect(result{retired: true}, result{retired: true, loggedIn: true, listed: true})
}

func (l *crashedLogin) withLogoutEverywhere() {
	l.run(func() { l.succeed(users.Of(l.Scope).LogoutUser(l.t.Context(), "ann")) })
	l.expect(result{retired: l.err == nil}, complete)
	if l.find(l.phone.ID()) != nil {
		l.t.Error("the phone is logged in, want it logged out")
	}
}

func (l *crashedLogin) withRivalForTheLastPlace() {
	var err error
	l.run(func() { _, err = l.Create(l.t.Context(), sessiondb.Draft{User: "ann"}) })
	if errors.Is(err, rules.ErrTooMany) {
		l.expect(complete)
	} else {
		l.succeed(l.expect(result{}), err)
	}
	if got := l.devices(); len(got) != 2 {
		l.t.Errorf("sessions = %v, want 2", got)
	}
}

// An eviction follows the commit. If the crash prevents it, the next login makes up for it.
func (l *crashedLogin) withEviction() {
	l.run(func() { l.create(sessiondb.Draft{User: "ann"}) })
	l.expect(result{}, complete)
	l.create(sessiondb.Draft{User: "ann"})
	if got := l.devices(); len(got) != 2 || l.find(l.phone.ID()) != nil {
		l.t.Errorf("sessions = %v, want 2, and the phone logged out", got)
	}
}

// TestLoginIsAtomic crashes a node after each write of a login in turn, with random interleavings.
func TestLoginIsAtomic(t *testing.T) {
	testkit.Exhaustive(t)
	const maxWrites, interleavings = 16, 3 // enough writes for a rollback and a second attempt
	for _, test := range []struct {
		name   string
		policy rules.OverLimit
		run    func(*crashedLogin)
	}{
		{"Alone", rules.Refuse, (*crashedLogin).alone},
		{"Retry", rules.Refuse, (*crashedLogin).withRetry},
		{"Logout", rules.Refuse, (*crashedLogin).withLogout},
		{"LogoutEverywhere", rules.Refuse, (*crashedLogin).withLogoutEverywhere},
		{"Limit", rules.Refuse, (*crashedLogin).withRivalForTheLastPlace},
		{"Eviction", rules.DropOldest, (*crashedLogin).withEviction},
	} {
		for writes := range maxWrites + 1 {
			t.Run(fmt.Sprintf("%s/%d", test.name, writes), func(t *testing.T) {
				for range interleavings {
					synctest.Test(t, func(t *testing.T) {
						l := newCrashedLogin(t, writes, test.policy)
						test.run(l)
						before := l.result()
						time.Sleep(15 * time.Minute) // an undecided transaction expires
						l.expect(before)
					})
				}
			})
		}
	}
}

// A full bucket cannot read the values that it has evicted, and so cannot find the CAS that a login has left.
func TestLogoutAfterLoginElsewhereWorksWithoutSpaceForReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fullAt := time.Now().Add(time.Second)
		shards := &fake.Shards{Refuse: func(method fake.Method, _ proto.Key) error {
			if method != fake.Delete && time.Now().After(fullAt) {
				return &store.RefusedError{Reason: "full", Cause: store.ErrNoSpace}
			}
			return nil
		}}
		id := startNode(t, shards, sessiondb.Options{}).create(sessiondb.Draft{User: "ann"}).ID()
		n := startNode(t, shards, sessiondb.Options{})
		n.succeed(n.Load(t.Context(), id, latest))
		time.Sleep(2 * time.Second)
		n.succeed(n.Delete(t.Context(), id))
		if slices.ContainsFunc(shards.Keys(), func(key proto.Key) bool { return key.ID == id }) {
			t.Error("the session exists, want it deleted")
		}
	})
}
