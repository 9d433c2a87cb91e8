// Package crashtest runs the services that hold clients' data on a sharded store that crashes or fills up.
package crashtest

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/document"
	"klatch/internal/keyspace"
	"klatch/internal/record"
	"klatch/internal/session"
	"klatch/internal/storage/intent"
	"klatch/internal/testkit/fake"
)

// TestCrashLosesOnlyPlainUpdates runs random operations on a store in which each shard loses a random number of its
// latest writes that were not durable. Afterwards, everything must be in a state that it has had since the last
// operation on it that was more than a plain update.
func TestCrashLosesOnlyPlainUpdates(t *testing.T) {
	lost := map[kind]int{}
	for seed := range uint64(20) {
		synctest.Test(t, func(t *testing.T) {
			w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), states: map[subject][]string{}}
			w.start()
			defer func() { w.stop() }()
			steps := []func(){w.changeSession, w.changeDocument, w.changeString, w.changeHash}
			for range 20 {
				for range 20 {
					steps[w.random.IntN(len(steps))]()
					time.Sleep(300 * time.Millisecond) // the collector runs after a second
				}
				w.stop()
				w.shards.Crash(func(n int) int { return w.random.IntN(n + 1) })
				w.start()
				for s, allowed := range w.states {
					got := w.read(s)
					if !slices.Contains(allowed, got) {
						t.Fatalf("seed %d: %v is %q after a crash, want one of %q", seed, s, got, allowed)
					}
					if got != allowed[len(allowed)-1] {
						lost[s.kind]++
					}
					w.states[s] = []string{got}
				}
			}
		})
	}
	if len(lost) != 4 {
		t.Errorf("lost updates = %v, want some of each kind", lost)
	}
}

type kind string

const (
	sessionKind  kind = "session"
	documentKind kind = "document"
	stringKind   kind = "string"
	hashKind     kind = "hash"
)

// subject is something that a client can read.
type subject struct {
	kind kind
	id   string
}

// absent is the state of a subject that does not exist.
const absent = "absent"

// world is one node, its store, and the model.
type world struct {
	t      *testing.T
	random *rand.Rand
	shards fake.Shards

	sessions  *session.Manager
	documents *document.Manager
	values    *keyspace.Manager
	stop      func()

	states  map[subject][]string // that a crash may leave, the current one last
	cookies [2]session.Secret
	counter uint64
}

func (w *world) start() {
	transactions := intent.New(&w.shards)
	w.counter++
	engine := record.New(record.Options{Store: transactions, Publisher: fake.Publisher{}, Node: "n", Writer: w.counter})
	var err error
	w.sessions, err = session.New(session.Options{Records: engine})
	w.check(err)
	w.documents, err = document.New(document.Options{Records: engine, Tenant: "t"})
	w.check(err)
	w.values, err = keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
	w.check(err)
	w.stop = func() {
		w.check(w.sessions.Close())
		w.documents.Close()
		w.values.Close()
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

// keep notes that the current state of the subjects must survive a crash.
func (w *world) keep(subjects ...subject) {
	for _, s := range subjects {
		w.states[s] = []string{w.read(s)}
	}
}

// updated notes a write that a crash may undo, unless it has created the subject.
func (w *world) updated(s subject) {
	w.states[s] = slices.DeleteFunc(w.states[s], func(state string) bool { return state == absent })
	w.states[s] = append(w.states[s], w.read(s))
}

func (w *world) read(s subject) (state string) {
	ctx := w.t.Context()
	switch s.kind {
	case sessionKind:
		found, err := w.sessions.Load(ctx, s.id, session.LoadOptions{Passive: true})
		if errors.Is(err, session.ErrNotFound) || err == nil && w.sessions.Rotated(ctx, found) {
			return absent
		}
		w.check(err)
		value, _ := found.Get("a")
		return fmt.Sprintf("%s %s, locked: %t", found.User(), value.Data, found.Lease() != nil)
	case documentKind:
		found, err := w.documents.Get(ctx, s.id, document.ReadOptions{})
		if errors.As(err, new(*document.AbsentError)) {
			return absent
		}
		w.check(err)
		return string(found.Body)
	}
	w.transact(func(u *keyspace.Txn) error {
		value, err := u.Get(0, []byte(s.id))
		switch {
		case value == nil:
			state = absent
		case s.kind == stringKind:
			state = string(value.Members[0])
		default:
			hash, size := keyspace.Open(u, 0, []byte(s.id), keyspace.HashValue, value), 0
			for field := range hash.Fields(0, hash.Len()) {
				size += len(field.Key)
			}
			state = fmt.Sprintf("%d fields of %d bytes", hash.Len(), size)
			return hash.Err()
		}
		return err
	})
	return state
}

func (w *world) changeSession() {
	ctx, slot := w.t.Context(), w.random.IntN(len(w.cookies))
	cookie, user := &w.cookies[slot], fmt.Sprint("user", slot)
	current := subject{sessionKind, cookie.ID()}
	s, err := w.sessions.Load(ctx, current.id, session.LoadOptions{})
	if errors.Is(err, session.ErrNotFound) {
		s, err = w.sessions.Create(ctx, session.Draft{Idle: 24 * time.Hour})
		w.check(err)
		*cookie = s.Token().Secret
		w.keep(subject{sessionKind, s.ID()})
		return
	}
	w.check(err)
	s.Authenticate(*cookie)
	s.Set("a", session.Bytes(w.unique()))
	switch choice := w.random.IntN(10); {
	case s.Lease() != nil:
		err = w.sessions.Commit(ctx, s, session.CommitOptions{Lease: s.Lease().Token, Release: true})
	case choice == 0:
		_, _, err = w.sessions.Locker().AcquireForClient(ctx, s.ID(), session.LeaseOptions{TTL: 5 * time.Minute})
	case choice == 1:
		_, err = w.sessions.Rotate(ctx, s, session.Login{User: user})
		*cookie = s.Token().Secret
	case choice == 2:
		_, err = w.sessions.Delete(ctx, s.ID())
	case choice == 3 && s.User() != "":
		_, err = w.sessions.Users().RevokeAll(ctx, user)
	case choice == 4:
		w.check(s.SetTimeouts(time.Second, 0))
		err = w.sessions.Commit(ctx, s, session.CommitOptions{})
		time.Sleep(2 * time.Second)
	default:
		w.check(w.sessions.Commit(ctx, s, session.CommitOptions{}))
		w.updated(current)
		return
	}
	w.check(err)
	w.keep(current, subject{sessionKind, s.ID()})
}

func (w *world) changeDocument() {
	ctx, draft := w.t.Context(), document.Draft{Body: w.unique()}
	a, b := w.pair(documentKind)
	var err error
	switch w.random.IntN(8) {
	case 0:
		_, _, err = w.documents.Delete(ctx, a.id, document.Condition{})
		w.keep(a)
	case 1:
		_, _, err = w.documents.Transact(ctx, []document.Change{{ID: a.id, Draft: &draft}, {ID: b.id, Draft: &draft}})
		w.keep(a, b)
	case 2: // a retry would find the idempotency record
		once := record.WithOperation(ctx, w.documents.Operation(nil, string(w.unique())))
		_, _, err = w.documents.Put(once, a.id, draft, document.Condition{})
		w.keep(a)
	default:
		_, _, err = w.documents.Put(ctx, a.id, draft, document.Condition{})
		w.updated(a)
	}
	w.check(err)
}

func (w *world) transact(work func(*keyspace.Txn) error) {
	w.t.Helper()
	w.check(w.values.Do(w.t.Context(), work))
}

func (w *world) set(value *keyspace.Value, subjects ...subject) {
	w.transact(func(u *keyspace.Txn) (err error) {
		for _, s := range subjects {
			err = errors.Join(err, u.Set(0, []byte(s.id), value))
		}
		return err
	})
}

func (w *world) text() *keyspace.Value {
	return &keyspace.Value{Type: keyspace.StringValue, Members: [][]byte{w.unique()}}
}

func (w *world) changeString() {
	a, b := w.pair(stringKind)
	value := w.text()
	switch w.random.IntN(14) {
	case 0:
		w.set(nil, a)
	case 1:
		w.set(value, a, b)
		w.keep(b)
	case 2:
		value.Lock = true
		w.set(value, a)
	case 3: // a delete that finds nothing
		value.Expires = time.Now().Add(time.Second)
		w.set(value, a)
		time.Sleep(time.Second)
		w.set(nil, a)
	case 4: // a write that depends on a read
		w.transact(func(u *keyspace.Txn) error {
			defer u.Isolate()
			_, err := u.Get(0, []byte(b.id))
			return errors.Join(err, u.Set(0, []byte(a.id), value))
		})
		w.keep(b)
	case 5: // a pipeline
		w.transact(func(u *keyspace.Txn) error {
			return errors.Join(u.Set(0, []byte(a.id), nil), u.Set(0, []byte(a.id), value))
		})
	case 6:
		w.check(w.values.Flush(w.t.Context(), 0))
		w.keep(b)
		w.keep(w.pair(hashKind))
	default:
		w.set(value, a)
		w.updated(a)
		return
	}
	w.keep(a)
}

// changeHash adds fields, possibly enough to need pages, or replaces the hash with a small one.
func (w *world) changeHash() {
	a, _ := w.pair(hashKind)
	replace := w.random.IntN(4) == 0
	fields := []int{1, 1, 1, 200}[w.random.IntN(4)]
	w.transact(func(u *keyspace.Txn) error {
		if replace {
			small := &keyspace.Value{Type: keyspace.HashValue, Members: [][]byte{w.unique(), w.unique()}}
			return u.Set(0, []byte(a.id), small)
		}
		value, err := u.Get(0, []byte(a.id))
		hash := keyspace.Open(u, 0, []byte(a.id), keyspace.HashValue, value)
		for range fields {
			hash.SetField(w.unique(), make([]byte, 400))
		}
		return errors.Join(err, hash.Err())
	})
	w.updated(a)
}
