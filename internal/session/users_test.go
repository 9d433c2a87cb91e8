package session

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

// devices returns the ids of the sessions that a node lists for a user.
func (n *nodes) devices(node int, name string) (ids []string) {
	n.t.Helper()
	devices, err := n.all[node].Users().Devices(n.t.Context(), name)
	if err != nil {
		n.t.Fatal(err)
	}
	for _, d := range devices {
		ids = append(ids, d.ID)
	}
	return ids
}

// listed returns how many sessions are in the record of a user, including expired ones.
func (n *nodes) listed(name string) int {
	n.t.Helper()
	p, err := n.all[0].Users().get(n.t.Context(), name, n.all[0].latest())
	if err != nil {
		n.t.Fatal(err)
	}
	return len(p.Sessions)
}

func (n *nodes) revokeAll(node int, name string) {
	n.t.Helper()
	if _, err := n.all[node].Users().RevokeAll(n.t.Context(), name); err != nil {
		n.t.Fatal(err)
	}
}

// Without the network: all sessions of a user are ended at once.
func TestRevokeAllEndsEverySession(t *testing.T) {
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
		writes := n.store.Succeeded(fake.Put)
		n.revokeAll(1, "ann")
		if writes := n.store.Succeeded(fake.Put) - writes; writes != 1 {
			t.Errorf("%d writes", writes)
		}
		for i, s := range inFlight { // the store may accept a save, but the session stays revoked
			if err := n.all[i%3].Commit(t.Context(), s, CommitOptions{}); err != nil && !errors.Is(err, ErrGone) {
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
			t.Errorf("ann has %d sessions", len(got))
		}
	})
}

// A session gets a new secret, but the user does not log in again. An earlier revocation must still end this session.
func TestRevokeAllBeatsRotation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		n.revokeAll(1, "ann")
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
		// Only the sessions of the last ten minutes are live. Each login checks a few others, so the list may have some expired
		// ones.
		if most := int(idle/(5*time.Second))*11/10 + 10; n.listed("ann") > most {
			t.Errorf("%d sessions are listed, at most %d live", n.listed("ann"), most)
		}
		time.Sleep(2 * idle)
		last := n.login(0, "ann", "phone")
		if got := n.devices(1, "ann"); !slices.Equal(got, []string{last.ID()}) || n.listed("ann") != 1 {
			t.Errorf("%d sessions are shown, %d listed", len(got), n.listed("ann"))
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
		time.Sleep(2 * bindingTime)
		got := n.devices(2, "ann")
		slices.Sort(got)
		slices.Sort(living)
		if !slices.Equal(got, living) || n.listed("ann") != len(living) {
			t.Errorf("%d live, %d are shown, %d listed", len(living), len(got), n.listed("ann"))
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
			t.Errorf("%d sessions are left", len(got))
		}
		n.expectGone(1, ids[0])
	})
	onVirtualTime(t, func(o *Options) { o.MaxSessions, o.OverLimit, o.Idle = 1, Refuse, time.Minute }, func(t *testing.T, n *nodes) {
		first := n.login(0, "ann", "")
		if _, err := n.all[1].Create(t.Context(), Draft{User: "ann"}); !errors.Is(err, ErrTooMany) {
			t.Errorf("a second login: %v", err)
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
		devices, err := n.all[2].Users().Devices(t.Context(), "ann")
		if err != nil || len(devices) != 1 || devices[0].ID != s.ID() || devices[0].Label != "phone" {
			t.Errorf("%+v, %v", devices, err)
		}
	})
}

// If a session is in memory, a read does not need the store, also if the session belongs to a user.
func TestLoadFromCacheSeesRevocation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.login(0, "ann", "").ID()
		n.load(0, id)
		reads := n.store.Calls(fake.Get)
		for range 100 {
			n.load(0, id)
		}
		if reads := n.store.Calls(fake.Get) - reads; reads != 0 {
			t.Errorf("%d reads of the store", reads)
		}
		var accepted atomic.Int64
		n.revokeAll(2, "ann")
		for range 1000 {
			if _, err := n.all[0].Load(t.Context(), id, LoadOptions{Level: record.Local}); err == nil {
				accepted.Add(1)
			}
		}
		if accepted.Load() > 0 {
			t.Errorf("%d requests were accepted after the answer", accepted.Load())
		}
	})
}

// A login may end an older session, but only after the login has succeeded.
func TestLoginFailureEvictsNoSession(t *testing.T) {
	configure := func(o *Options) { o.MaxSessions, o.MaxBytes = 1, 2000 }
	tooMuch := map[string]Value{"x": Bytes(make([]byte, 5000))}
	onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		if _, err := n.all[1].Create(t.Context(), Draft{User: "ann", Attributes: tooMuch}); !errors.Is(err, ErrTooLarge) {
			t.Fatal(err)
		}
		synctest.Wait() // the failed login puts the old session back on the list in the background
		attempt := n.load(2, s.ID())
		attempt.Set("x", tooMuch["x"])
		if _, err := n.all[2].Rotate(t.Context(), attempt, Login{}); !errors.Is(err, ErrTooLarge) {
			t.Fatal(err)
		}
		synctest.Wait()
		n.load(0, s.ID())
		if got := n.devices(0, "ann"); !slices.Equal(got, []string{s.ID()}) || n.listed("ann") != 1 {
			t.Errorf("%d sessions are shown, %d listed", len(got), n.listed("ann"))
		}
	})
}

// The user presses the login button twice, and may have one session. The browser keeps the cookie of the second answer.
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
			t.Errorf("%d sessions are left", len(got))
		}
	})
}

// Expired sessions are still on the list, because the nodes that saved them have stopped. Logins must find and remove them,
// although the first sessions on the list are live.
func TestUserIndexRepairsList(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Idle = time.Minute }, func(t *testing.T, n *nodes) {
		for range checkedPerLogin {
			if _, err := n.all[0].Create(t.Context(), Draft{User: "ann", Idle: Never}); err != nil {
				t.Fatal(err)
			}
		}
		for range 300 {
			engine := record.New(record.Options{Store: n.store, Publisher: n.publisher(0), Node: "n4", Writer: 4})
			mortal, err := New(Options{Records: engine, Settings: Settings{Idle: time.Minute}})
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
			t.Errorf("%d sessions are listed, %d live", n.listed("ann"), checkedPerLogin)
		}
	})
}

func TestDevicesSurvivesCorruptSession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		damaged, other := n.login(0, "ann", ""), n.login(0, "ann", "")
		if _, err := n.store.Store.Put(t.Context(), n.all[0].key(damaged.ID()), []byte("junk"), store.PutOptions{CAS: store.Any, TTL: store.Forever}); err != nil {
			t.Fatal(err)
		}
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{damaged.ID(), other.ID()}) {
			t.Errorf("%d sessions are shown", len(got))
		}
	})
}

// If the record of a user is damaged, the user counts as logged out, and can log in again.
func TestUserIndexRecoversFromCorruptRecord(t *testing.T) {
	for name, repair := range map[string]func(*nodes){
		"by the login":       func(*nodes) {},
		"after a revocation": func(n *nodes) { n.revokeAll(1, "ann") },
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				revoked := n.login(0, "ann", "phone")
				key := n.all[0].key(revoked.ID())
				record, err := n.store.Store.Get(t.Context(), key)
				if err != nil {
					t.Fatal(err)
				}
				n.revokeAll(0, "ann")
				synctest.Wait()
				living := n.login(0, "ann", "phone")
				for key, value := range map[proto.Key][]byte{key: record.Value, n.all[0].Users().key("ann"): []byte("not a record")} {
					if _, err := n.store.Store.Put(t.Context(), key, value, store.PutOptions{TTL: time.Hour}); err != nil {
						t.Fatal(err)
					}
				}
				for _, m := range n.all {
					m.records.RaiseBarrier()
				}
				time.Sleep(time.Second)
				n.expectGone(2, living.ID())
				if got := n.devices(0, "ann"); len(got) > 0 {
					t.Errorf("%d sessions are listed", len(got))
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

// There is a default limit, because one record lists all sessions of a user.
func TestUserIndexDefaultLimit(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		oldest := n.login(0, "ann", "")
		for range defaultMaxSessions {
			n.login(0, "ann", "")
		}
		if got := n.listed("ann"); got != defaultMaxSessions {
			t.Errorf("%d are listed", got)
		}
		n.expectGone(1, oldest.ID())
	})
}

func TestRevokeAllNotifiesSubscribers(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for range 3 {
			if _, err := n.all[0].Create(t.Context(), Draft{User: "ann", Idle: Never}); err != nil {
				t.Fatal(err)
			}
		}
		var ends atomic.Int64
		n.hear = func(item proto.Notification) {
			if e, ok := item.(proto.Event); ok && e.Cause == proto.Destroyed && e.User == "ann" {
				ends.Add(1)
			}
		}
		n.revokeAll(1, "ann")
		synctest.Wait()
		if ends.Load() != 3 {
			t.Errorf("%d of 3 ends were told", ends.Load())
		}
	})
}

// A node dies between the two writes of a login: the user's list names the new session, and there is none. The session from before
// the login lives on, and must not stay hidden from the user.
func TestLoginCrashHidesNoSession(t *testing.T) {
	for name, login := range map[string]func(*nodes, *Session) error{
		"a new id for the same session": func(n *nodes, s *Session) error {
			_, err := n.all[0].Rotate(n.t.Context(), n.load(0, s.ID()), Login{User: "ann"})
			return err
		},
		"a login over the limit": func(n *nodes, _ *Session) error {
			_, err := n.all[0].Create(n.t.Context(), Draft{User: "ann"})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(o *Options) { o.MaxSessions, o.Idle = 1, time.Hour }, func(t *testing.T, n *nodes) {
				s := n.login(1, "ann", "phone")
				writes := 0
				n.store.Inject(fake.Put, func(op *fake.Op) error {
					if writes++; writes > 1 {
						return store.ErrUnavailable // the node has died
					}
					return op.Apply()
				})
				if err := login(n, s); err == nil {
					t.Fatal("the login succeeded")
				}
				synctest.Wait()
				n.store.Inject(fake.Put, nil)

				time.Sleep(10 * time.Minute)
				n.load(2, s.ID()) // records the access
				synctest.Wait()
				if got := n.devices(2, "ann"); !slices.Equal(got, []string{s.ID()}) || n.listed("ann") != 1 {
					t.Errorf("the user is shown %q, want %s; %d are listed", got, s.ID(), n.listed("ann"))
				}
			})
		})
	}
}
