package sessiondb

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

func (n *nodes) login(node int, name, label string) *Session {
	n.t.Helper()
	s, err := n.all[node].Create(n.t.Context(), Draft{User: name, Label: label})
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

// devices returns the IDs of a user's sessions, as listed by a node.
func (n *nodes) devices(node int, name string) (ids []string) {
	n.t.Helper()
	devices, err := users.Of(n.all[node].Scope).Devices(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, d := range devices {
		ids = append(ids, d.ID)
	}
	return ids
}

// listed returns the number of sessions in a user's record, including expired ones.
func (n *nodes) listed(name string) int {
	n.t.Helper()
	p, err := users.Of(n.all[0].Scope).Get(n.t.Context(), name, Latest)
	if err != nil {
		n.t.Fatal(err)
	}
	return len(p.Value.Sessions)
}

func (n *nodes) logoutUser(node int, name string) {
	n.t.Helper()
	if _, err := users.Of(n.all[node].Scope).LogoutUser(n.t.Context(), name); err != nil {
		n.t.Fatal(err)
	}
}

// A single write revokes all of a user's sessions on all nodes.
func TestLogoutUserEndsEverySession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var sessions []*Session
		for i := range 50 {
			sessions = append(sessions, n.login(i%3, "ann", ""))
		}
		others, anonymous := n.login(0, "bob", ""), n.create(0, nil)
		for node := range n.all {
			for _, s := range sessions {
				n.load(node, s.ID())
			}
		}
		inFlight := make([]*Session, 10)
		for i := range inFlight {
			inFlight[i] = n.load(i%3, sessions[i].ID())
			inFlight[i].Set("x", Bytes([]byte("late")))
		}
		n.all[1].Sessions.Cleanups.Close() // which would write the tombstones
		writes := n.store.Succeeded(fake.Put)
		n.logoutUser(1, "ann")
		if writes := n.store.Succeeded(fake.Put) - writes; writes != 1 {
			t.Errorf("LogoutUser() made %d writes, want 1", writes)
		}
		for i, s := range inFlight { // the store may accept a save, but the session stays revoked
			if err := n.all[i%3].Commit(t.Context(), s, Request{}); err != nil && !errors.Is(err, rules.ErrGone) {
				t.Error(err)
			}
		}
		for node := range n.all {
			for _, s := range sessions {
				n.expectGone(node, s.ID())
			}
			n.load(node, others.ID())
		}
		if _, err := n.all[2].Rotate(t.Context(), anonymous, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		if got := n.devices(0, "ann"); !slices.Equal(got, []string{anonymous.ID()}) {
			t.Errorf("ann has %d sessions, want only the new one", len(got))
		}
	})
}

// A rotation without a new login must not escape an earlier revocation.
func TestLogoutUserBeatsRotation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		n.logoutUser(1, "ann")
		if _, err := n.all[0].Rotate(t.Context(), s, Login{}); err == nil {
			n.expectGone(0, s.ID())
		}
	})
}

func TestUserIndexDropsDeadSessions(t *testing.T) {
	const idle = 10 * time.Minute
	onVirtualTime(t, func(o *Options) { o.Idle = idle }, func(t *testing.T, n *nodes) {
		for i := range 1000 {
			n.login(i%3, "ann", "")
			time.Sleep(5 * time.Second)
		}
		// Only sessions from the last ten minutes are live. Each login checks only a sample, so a few expired ones may
		// remain.
		if most := int(idle/(5*time.Second))*11/10 + 10; n.listed("ann") > most {
			t.Errorf("%d sessions are listed, want at most %d", n.listed("ann"), most)
		}
		time.Sleep(2 * idle)
		last := n.login(0, "ann", "phone")
		if got := n.devices(1, "ann"); !slices.Equal(got, []string{last.ID()}) || n.listed("ann") != 1 {
			t.Errorf("got %d devices and %d listed sessions, want 1 and 1", len(got), n.listed("ann"))
		}
	})
}

func TestUserIndexConcurrentLoginsAndLogouts(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var mu sync.Mutex // guards living
		var living []string
		var users sync.WaitGroup
		for node := range 2 {
			users.Go(func() {
				for i := range 500 {
					s := n.login(node, "ann", "")
					if i%10 == 0 {
						mu.Lock()
						living = append(living, s.ID())
						mu.Unlock()
						continue
					}
					if _, err := n.all[node].Delete(t.Context(), s.ID()); err != nil {
						t.Error(err)
					}
				}
			})
		}
		users.Wait()
		time.Sleep(time.Minute)
		got := n.devices(2, "ann")
		slices.Sort(got)
		slices.Sort(living)
		if !slices.Equal(got, living) || n.listed("ann") != len(living) {
			t.Errorf("want %d sessions, got %d devices and %d listed", len(living), len(got), n.listed("ann"))
		}
	})
}

func TestUserIndexEnforcesMaxSessions(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 3 }, func(t *testing.T, n *nodes) {
		var ids []string
		for i := range 5 {
			ids = append(ids, n.login(i%3, "ann", fmt.Sprint("device ", i)).ID())
		}
		if got := n.devices(0, "ann"); !slices.Equal(got, ids[2:]) {
			t.Errorf("got %d sessions, want the newest 3", len(got))
		}
		n.expectGone(1, ids[0])
	})
	onVirtualTime(t, func(o *Options) {
		o.MaxSessions, o.OverLimit, o.Idle = 1, rules.Refuse, time.Minute
	}, func(t *testing.T, n *nodes) {
		first := n.login(0, "ann", "")
		if _, err := n.all[1].Create(t.Context(), Draft{User: "ann"}); !errors.Is(err, rules.ErrTooMany) {
			t.Errorf("second Create() = %v, want ErrTooMany", err)
		}
		n.load(2, first.ID())
		time.Sleep(3 * time.Minute) // the first session expires
		n.login(1, "ann", "")
	})
}

func TestUserIndexListsRotatedSessionOnce(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		n.rotate(1, s)
		devices, err := users.Of(n.all[2].Scope).Devices(t.Context(), "ann")
		if err != nil || len(devices) != 1 || devices[0].ID != s.ID() || devices[0].Label != "phone" {
			t.Errorf("Devices() = %+v, %v; want only the rotated session", devices, err)
		}
	})
}

// A cached session is loaded without store reads, even if it belongs to a user.
func TestLoadFromCacheSeesRevocation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.login(0, "ann", "").ID()
		n.load(0, id)
		reads := n.store.Calls(fake.Get)
		for range 100 {
			n.load(0, id)
		}
		if reads := n.store.Calls(fake.Get) - reads; reads != 0 {
			t.Errorf("got %d store reads, want 0", reads)
		}
		var accepted atomic.Int64
		n.logoutUser(2, "ann")
		for range 1000 {
			if _, err := n.all[0].Load(t.Context(), id, LoadOptions{Level: record.Local}); err == nil {
				accepted.Add(1)
			}
		}
		if accepted.Load() > 0 {
			t.Errorf("%d loads succeeded after LogoutUser returned, want 0", accepted.Load())
		}
	})
}

// A login evicts an older session only if it succeeds.
func TestLoginFailureEvictsNoSession(t *testing.T) {
	configure := func(o *Options) { o.MaxSessions, o.MaxBytes = 1, 2000 }
	tooMuch := map[string]Value{"x": Bytes(make([]byte, 5000))}
	onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		_, err := n.all[1].Create(t.Context(), Draft{User: "ann", Attributes: tooMuch})
		if !errors.Is(err, rules.ErrTooLarge) {
			t.Fatal(err)
		}
		synctest.Wait()
		attempt := n.load(2, s.ID())
		attempt.Set("x", tooMuch["x"])
		if _, err := n.all[2].Rotate(t.Context(), attempt, Login{}); !errors.Is(err, rules.ErrTooLarge) {
			t.Fatal(err)
		}
		synctest.Wait()
		n.load(0, s.ID())
		if got := n.devices(0, "ann"); !slices.Equal(got, []string{s.ID()}) || n.listed("ann") != 1 {
			t.Errorf("got %d devices and %d listed sessions, want 1 and 1", len(got), n.listed("ann"))
		}
	})
}

// A user limited to one session double-clicks the login button. The browser keeps the cookie from the second response.
func TestLoginConcurrentKeepsLatest(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		anonymous := n.create(0, nil)
		first, second := n.load(0, anonymous.ID()), n.load(1, anonymous.ID())
		if _, err := n.all[0].Rotate(t.Context(), first, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[1].Rotate(t.Context(), second, Login{User: "ann"}); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{second.ID()}) {
			t.Errorf("got %d sessions, want only the second login's", len(got))
		}
	})
}

// Expired sessions remain listed because the nodes that wrote them have stopped. Logins must prune them even though the
// first entries in the list are live.
func TestUserIndexRepairsList(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Minute }, func(t *testing.T, n *nodes) {
		for range checkedPerLogin {
			if _, err := n.all[0].Create(t.Context(), Draft{User: "ann", Idle: rules.Never}); err != nil {
				t.Fatal(err)
			}
		}
		for range 300 {
			engine := record.New(record.Options{Store: n.store, Publisher: n.publisher(0), Node: "n4", Writer: 4})
			opts := n.all[0].opts
			opts.Records = engine
			mortal, err := New(opts)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := mortal.Create(t.Context(), Draft{User: "ann"}); err != nil {
				t.Fatal(err)
			}
			mortal.Close()
			time.Sleep(2 * time.Minute)
		}
		if n.listed("ann") > 50 {
			t.Errorf("%d sessions are listed, want at most 50 with %d live", n.listed("ann"), checkedPerLogin)
		}
	})
}

func TestDevicesSurvivesCorruptSession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		corrupt, other := n.login(0, "ann", ""), n.login(0, "ann", "")
		_, err := n.store.Store.Put(t.Context(), n.all[0].Key(corrupt.ID()), []byte("junk"),
			store.PutOptions{CAS: store.Any, TTL: store.Forever})
		if err != nil {
			t.Fatal(err)
		}
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{corrupt.ID(), other.ID()}) {
			t.Errorf("got %d devices, want 2", len(got))
		}
	})
}

// A corrupt user record logs the user out, but does not prevent a new login.
func TestUserIndexRecoversFromCorruptRecord(t *testing.T) {
	for name, repair := range map[string]func(*nodes){
		"by the login":       func(*nodes) {},
		"after a revocation": func(n *nodes) { n.logoutUser(1, "ann") },
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				revoked := n.login(0, "ann", "phone")
				key := n.all[0].Key(revoked.ID())
				record, err := n.store.Store.Get(t.Context(), key)
				if err != nil {
					t.Fatal(err)
				}
				n.logoutUser(0, "ann")
				synctest.Wait()
				living := n.login(0, "ann", "phone")
				for key, value := range map[proto.Key][]byte{
					key:                     record.Value,
					n.all[0].UserKey("ann"): []byte("not a record"),
				} {
					_, err := n.store.Store.Put(t.Context(), key, value, store.PutOptions{TTL: time.Hour})
					if err != nil {
						t.Fatal(err)
					}
				}
				for _, m := range n.all {
					m.Records.RaiseBarrier()
				}
				time.Sleep(time.Second)
				n.expectGone(2, living.ID())
				if got := n.devices(0, "ann"); len(got) > 0 {
					t.Errorf("%d sessions are listed, want 0", len(got))
				}
				repair(n)
				s := n.login(1, "ann", "phone")
				for i := range n.all {
					n.load(i, s.ID())
					n.expectGone(i, revoked.ID())
				}
				if got := n.devices(2, "ann"); !slices.Equal(got, []string{s.ID()}) {
					t.Errorf("%d sessions are listed, want one", len(got))
				}
			})
		})
	}
}

// The default limit exists because a single record lists all of a user's sessions.
func TestUserIndexDefaultLimit(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		oldest := n.login(0, "ann", "")
		for range users.DefaultLimit {
			n.login(0, "ann", "")
		}
		synctest.Wait()
		if got := n.listed("ann"); got != users.DefaultLimit {
			t.Errorf("%d sessions are listed, want %d", got, users.DefaultLimit)
		}
		n.expectGone(1, oldest.ID())
	})
}

// A script that keeps no cookies logs in as Ann with each call, while she uses her browser.
func TestEvictionSparesSessionInUse(t *testing.T) {
	for limit, wantSpared := range map[int]bool{maxExactLimit: false, maxExactLimit + 1: true, 100: true} {
		onVirtualTime(t, func(o *Options) { o.MaxSessions = limit }, func(t *testing.T, n *nodes) {
			browser := n.login(0, "ann", "")
			time.Sleep(time.Minute)
			browser.Set("theme", Bytes([]byte("dark")))
			n.succeed(nil, n.all[0].Commit(t.Context(), browser, Request{}))
			for range 3 * limit {
				n.login(1, "ann", "")
				synctest.Wait()
			}
			devices := n.devices(2, "ann")
			if spared := slices.Contains(devices, browser.ID()); spared != wantSpared || len(devices) != limit {
				t.Errorf("limit %d: %d sessions, browser spared: %t, want %t", limit, len(devices), spared, wantSpared)
			}
			if got, want := n.all[1].Stats().Evicted, uint64(2*limit+1); got != want {
				t.Errorf("limit %d: counted %d evictions, want %d", limit, got, want)
			}
		})
	}
}

func TestEvictionKeepsLimitIfAllSessionsAreInUse(t *testing.T) {
	const limit = maxExactLimit + 1
	onVirtualTime(t, func(o *Options) { o.MaxSessions = limit }, func(t *testing.T, n *nodes) {
		for range 2 * limit {
			s := n.login(0, "ann", "")
			time.Sleep(2 * time.Second)
			s.Set("theme", Bytes([]byte("dark")))
			n.succeed(nil, n.all[0].Commit(t.Context(), s, Request{}))
		}
		if got := len(n.devices(1, "ann")); got != limit {
			t.Errorf("got %d sessions, want %d", got, limit)
		}
	})
}

func TestLogoutUserNotifiesSubscribers(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for range 3 {
			if _, err := n.all[0].Create(t.Context(), Draft{User: "ann", Idle: rules.Never}); err != nil {
				t.Fatal(err)
			}
		}
		var ends atomic.Int64
		n.observe = func(item proto.Notification) {
			if e, ok := item.(proto.Event); ok && e.Cause == proto.Destroyed && e.User == "ann" {
				ends.Add(1)
			}
		}
		n.logoutUser(1, "ann")
		synctest.Wait()
		if ends.Load() != 3 {
			t.Errorf("got %d Destroyed events, want 3", ends.Load())
		}
	})
}

// A node fails between a login and the eviction that it causes. The surplus session must stay listed.
func TestLoginCrashHidesNoSession(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxSessions = 1 }, func(t *testing.T, n *nodes) {
		first := n.login(1, "ann", "phone")
		n.store.Inject(fake.Put, fake.Fail(store.ErrUnavailable))
		second := n.login(0, "ann", "")
		n.store.Inject(fake.Put, nil)
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{first.ID(), second.ID()}) {
			t.Errorf("got the devices %q, want both", got)
		}
		third := n.login(2, "ann", "")
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{third.ID()}) {
			t.Errorf("got the devices %q after the next login, want only %s", got, third.ID())
		}
	})
}
