// Package crashtest runs the services that hold clients' data on a sharded store that crashes or fills up.
package crashtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/crash"
	"klatch/internal/testkit/fake"
	"klatch/store/intent"
)

// TestCrashLosesOnlyPlainUpdates runs random operations on a store in which each shard loses a random number of its
// latest writes that were not durable. Afterwards, everything must be in a state that it has had since the last
// operation on it that was more than a plain update.
func TestCrashLosesOnlyPlainUpdates(t *testing.T) {
	lost := map[kind]int{}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0))}
			w.Model = crash.NewModel(w.read)
			w.start()
			defer func() { w.stop() }()
			steps := []func(){w.changeSession, w.changeDocument}
			for range 20 {
				for range 10 {
					steps[w.random.IntN(len(steps))]()
					time.Sleep(300 * time.Millisecond)
				}
				w.stop()
				w.shards.Crash(func(n int) int { return w.random.IntN(n + 1) })
				w.start()
				undone, err := w.Check()
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				for _, s := range undone {
					lost[s.kind]++
				}
			}
		})
	}
	if len(lost) != 2 {
		t.Errorf("lost updates = %v, want some of each kind", lost)
	}
}

type kind string

const (
	sessionKind  kind = "session"
	documentKind kind = "document"
)

// subject is something that a client can read.
type subject struct {
	kind kind
	id   string
}

// world is one node, its store, and the model.
type world struct {
	*crash.Model[subject]
	t      *testing.T
	random *rand.Rand
	shards fake.Shards

	sessions  *sessiondb.Manager
	documents *document.Manager
	stop      func()

	cookies [2]sessiondb.Secret
	counter uint64
}

func (w *world) start() {
	transactions := intent.New(&w.shards, nil)
	w.counter++
	engine := record.New(record.Options{Store: transactions, Publisher: fake.Publisher{}, Node: "n", Writer: w.counter})
	var err error
	w.sessions, err = sessiondb.New(sessiondb.Options{Records: engine})
	w.check(err)
	w.documents, err = document.New(document.Options{Records: engine, Tenant: "t"})
	w.check(err)
	w.stop = func() {
		w.check(w.sessions.Close())
		w.documents.Close()
		engine.Close()
		transactions.Close()
	}
}

func (w *world) check(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) unique() []byte {
	w.counter++
	return strconv.AppendUint(nil, w.counter, 10)
}

// pair returns the two subjects of a kind, in random order.
func (w *world) pair(k kind) (a, b subject) {
	i := w.random.IntN(2)
	return subject{k, fmt.Sprint(k, i)}, subject{k, fmt.Sprint(k, 1-i)}
}

func (w *world) read(s subject) string {
	ctx := w.t.Context()
	switch s.kind {
	case sessionKind:
		found, err := w.sessions.Load(ctx, s.id, sessiondb.LoadOptions{Passive: true})
		if errors.Is(err, rules.ErrNotFound) || err == nil && w.sessions.Rotated(ctx, found) {
			return crash.Absent
		}
		w.check(err)
		value, _ := found.Get("a")
		return fmt.Sprintf("%s %s, locked: %t", found.User(), value.Data, found.Lease() != nil)
	default:
		found, err := w.documents.Get(ctx, s.id, document.ReadOptions{})
		if errors.As(err, new(*document.AbsentError)) {
			return crash.Absent
		}
		w.check(err)
		return string(found.Body)
	}
}

func (w *world) changeSession() {
	ctx, slot := w.t.Context(), w.random.IntN(len(w.cookies))
	cookie, user := &w.cookies[slot], fmt.Sprint("user", slot)
	current := subject{sessionKind, cookie.ID()}
	s, err := w.sessions.Load(ctx, current.id, sessiondb.LoadOptions{})
	if errors.Is(err, rules.ErrNotFound) {
		s, err = w.sessions.Create(ctx, sessiondb.Draft{Idle: 24 * time.Hour})
		w.check(err)
		*cookie = s.Token().Secret
		w.Keep(subject{sessionKind, s.ID()})
		return
	}
	w.check(err)
	s.Authenticate(*cookie)
	s.Set("a", sessiondb.Bytes(w.unique()))
	switch choice := w.random.IntN(10); {
	case s.Lease() != nil:
		err = w.sessions.Commit(ctx, s, sessiondb.Request{Lease: s.Lease().Token, Release: true})
	case choice == 0:
		_, _, err = w.sessions.AcquireForClient(ctx, s.ID(), locks.Options{TTL: 5 * time.Minute})
	case choice == 1:
		_, err = w.sessions.Rotate(ctx, s, sessiondb.Login{User: user})
		*cookie = s.Token().Secret
	case choice == 2:
		_, err = w.sessions.Delete(ctx, s.ID())
	case choice == 3 && s.User() != "":
		_, err = users.Of(w.sessions.Scope).LogoutUser(ctx, user)
	case choice == 4:
		w.check(s.SetTimeouts(time.Second, 0))
		err = w.sessions.Commit(ctx, s, sessiondb.Request{})
		time.Sleep(2 * time.Second)
	default:
		w.check(w.sessions.Commit(ctx, s, sessiondb.Request{}))
		w.Updated(current)
		return
	}
	w.check(err)
	w.Keep(current, subject{sessionKind, s.ID()})
}

func (w *world) changeDocument() {
	ctx, draft := w.t.Context(), document.Draft{Body: w.unique()}
	a, b := w.pair(documentKind)
	var err error
	switch w.random.IntN(8) {
	case 0:
		_, _, err = w.documents.Delete(ctx, a.id, document.Condition{})
		w.Keep(a)
	case 1:
		_, _, err = w.documents.Transact(ctx, []document.Change{{ID: a.id, Draft: &draft}, {ID: b.id, Draft: &draft}})
		w.Keep(a, b)
	case 2: // a retry would find the idempotency record
		once := record.WithOperation(ctx, w.documents.Operation(nil, string(w.unique())))
		_, _, err = w.documents.Put(once, a.id, draft, document.Condition{})
		w.Keep(a)
	default:
		_, _, err = w.documents.Put(ctx, a.id, draft, document.Condition{})
		w.Updated(a)
	}
	w.check(err)
}
