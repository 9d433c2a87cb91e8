package sessiondb

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// nodes is a cluster of three managers on one store. Setting cut drops all notifications.
type nodes struct {
	t       *testing.T
	store   *fake.Store
	all     []*Manager
	cut     atomic.Bool
	apart   atomic.Bool              // partitions the last node from the others
	observe func(proto.Notification) // if set, observes every notification

	secrets secrets
}

// secrets is a random source that records each generated secret by session ID.
type secrets struct{ byID sync.Map }

func (s *secrets) next() Secret {
	made := newSecret()
	s.byID.Store(made.ID(), made)
	return made
}

// authenticate attaches the secret to a view loaded by ID, as the middleware does.
func (n *nodes) authenticate(s *Session) {
	if made, ok := n.secrets.byID.Load(s.ID()); ok {
		s.Authenticate(made.(Secret))
	}
}

// publisher returns the publisher for node self, which delivers synchronously.
func (n *nodes) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		if n.cut.Load() {
			return
		}
		if n.observe != nil {
			n.observe(item)
		}
		last := len(n.all) - 1
		for i, m := range n.all {
			if i != self && !(n.apart.Load() && (i == last || self == last)) {
				m.Records.Apply(proto.Sender{Node: n.all[self].Records.Node, Incarnation: n.all[self].Records.Writer},
					item)
			}
		}
	}}
}

// loseDeletes applies the next count writes, such as tombstones, but loses their responses. After that, it injects
// the fault then.
func (n *nodes) loseDeletes(count int64, then fake.Fault) {
	var calls atomic.Int64
	n.store.Inject(fake.Put, func(op *fake.Op) error {
		if calls.Add(1) == count {
			n.store.Inject(fake.Put, then)
		}
		return fake.FailAfter(store.ErrAmbiguous)(op)
	})
}

func newNodes(t *testing.T, configure func(*Options)) *nodes {
	t.Helper()
	n := &nodes{t: t, store: fake.NewStore(memory.New(memory.Options{})), all: make([]*Manager, 3)}
	for i := range n.all {
		engine := record.New(record.Options{
			Store: n.store, Publisher: n.publisher(i), Node: fmt.Sprintf("n%d", i+1), Writer: uint64(i + 1),
		})
		opts := Options{Records: engine, NewSecret: n.secrets.next}
		if configure != nil {
			configure(&opts)
		}
		m, err := New(opts)
		if err != nil {
			t.Fatal(err)
		}
		n.all[i] = m
	}
	return n
}

func (n *nodes) close() {
	for _, m := range n.all {
		m.Close()
		m.Records.Close()
	}
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// onVirtualTime runs a three-node test in a synctest bubble, where time advances only when all goroutines are blocked.
func onVirtualTime(t *testing.T, configure func(*Options), test func(t *testing.T, n *nodes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newNodes(t, configure)
		defer n.close()
		test(t, n)
	})
}

func (n *nodes) create(node int, attributes map[string]string) *Session {
	n.t.Helper()
	draft := Draft{Attributes: map[string]Value{}}
	for name, value := range attributes {
		draft.Attributes[name] = Bytes([]byte(value))
	}
	s, err := n.all[node].Create(n.t.Context(), draft)
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

func (n *nodes) load(node int, id string) *Session {
	n.t.Helper()
	s, err := n.all[node].Load(n.t.Context(), id, LoadOptions{})
	if err != nil {
		n.t.Fatalf("loading on node %d: %v", node, err)
	}
	n.authenticate(s)
	return s
}

// loadLate returns what a new request sees with an ID that has been replaced, which must be nothing.
func (n *nodes) loadLate(node int, id string) *Session {
	n.t.Helper()
	s, err := n.all[node].loadInto(n.t.Context(), new(Session), id, LoadOptions{})
	if err != nil || !s.Hidden() || s.Len() > 0 || s.User() != "" {
		n.t.Fatalf("loading a replaced ID on node %d = %v, want an empty view", node, err)
	}
	n.authenticate(s)
	return s
}

// loadEarly is like load for the later call of a request that has read earlier.
func (n *nodes) loadEarly(node int, earlier *Session) *Session {
	n.t.Helper()
	s, err := n.all[node].Load(n.t.Context(), earlier.ID(), LoadOptions{Proof: earlier.Proof()})
	if err != nil {
		n.t.Fatalf("loading with a proof on node %d: %v", node, err)
	}
	n.authenticate(s)
	return s
}

func (n *nodes) expectGone(node int, id string) {
	n.t.Helper()
	for _, level := range []record.Level{record.Local, record.Session, record.Latest} {
		_, err := n.all[node].Load(n.t.Context(), id, LoadOptions{Level: level, Passive: true})
		if !errors.Is(err, rules.ErrNotFound) {
			n.t.Errorf("loading at level %s on node %d: %v, want ErrNotFound", level, node, err)
		}
	}
}

func content(s *Session) map[string]string {
	all := map[string]string{}
	for name, v := range s.All() {
		all[name] = string(v.Data)
	}
	return all
}

func (n *nodes) expectContent(s *Session, want map[string]string) {
	n.t.Helper()
	if got := fmt.Sprint(content(s)); got != fmt.Sprint(want) {
		n.t.Errorf("content %s, want %v", got, want)
	}
}

func TestCommitMergesDifferentAttributes(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		a, b := n.load(0, id), n.load(1, id)
		a.Set("a", Bytes([]byte("1")))
		b.Set("b", Bytes([]byte("2")))
		if err := n.all[0].Commit(t.Context(), a, Request{}); err != nil {
			t.Fatal(err)
		}
		if err := n.all[1].Commit(t.Context(), b, Request{}); err != nil {
			t.Fatal(err)
		}
		for node := range n.all {
			n.expectContent(n.load(node, id), map[string]string{"x": "0", "a": "1", "b": "2"})
		}
	})
}

func TestCommitLastWriteWins(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0", "y": "0"}).ID()
		a, b := n.load(0, id), n.load(1, id)
		a.Set("x", Bytes([]byte("a")))
		a.Set("y", Bytes([]byte("a")))
		b.Delete("x")
		for node, s := range []*Session{a, b} {
			if err := n.all[node].Commit(t.Context(), s, Request{}); err != nil {
				t.Fatal(err)
			}
		}
		n.expectContent(n.load(2, id), map[string]string{"y": "a"})
	})
}

func TestCommitStrictRejectsConflict(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		a, b := n.load(0, id), n.load(1, id)
		a.Set("x", Bytes([]byte("a")))
		b.Set("x", Bytes([]byte("b")))
		b.Set("z", Bytes([]byte("b")))
		if err := n.all[0].Commit(t.Context(), a, Request{}); err != nil {
			t.Fatal(err)
		}
		err := n.all[1].Commit(t.Context(), b, Request{})
		var conflict *rules.ConflictError
		if !errors.As(err, &conflict) || conflict.Current != a.Version() || conflict.Attribute != "x" {
			t.Fatalf("error %v, want a conflict on x at version %d", err, a.Version())
		}
		n.expectContent(n.load(2, id), map[string]string{"x": "a"})
	})
}

func TestCommitIfMatch(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		created := n.create(0, map[string]string{"x": "0"})
		a, b := n.load(0, created.ID()), n.load(1, created.ID())
		a.Set("a", Bytes([]byte("1")))
		b.Set("b", Bytes([]byte("2")))
		condition := Request{IfMatch: created.Version()}
		if err := n.all[0].Commit(t.Context(), a, condition); err != nil {
			t.Fatal(err)
		}
		err := n.all[1].Commit(t.Context(), b, condition)
		var conflict *rules.ConflictError
		if !errors.As(err, &conflict) || !conflict.Precondition || conflict.Current != a.Version() {
			t.Fatalf("error %v, want a failed precondition at version %d", err, a.Version())
		}
		n.expectContent(n.load(2, created.ID()), map[string]string{"x": "0", "a": "1"})
	})
}

func TestCommitWithoutChangesWritesNothing(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		version, puts := s.Version(), n.store.Succeeded(fake.Put)
		s.Set("x", Bytes([]byte("0")))
		s.Delete("y")
		if err := n.all[0].Commit(t.Context(), s, Request{}); err != nil {
			t.Fatal(err)
		}
		if n.store.Succeeded(fake.Put) != puts || s.Version() != version {
			t.Error("an unchanged session was written")
		}
	})
}

func TestCommitDoesNotResurrectSession(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		slow := n.load(0, id)
		if _, err := n.all[1].Delete(t.Context(), id); err != nil {
			t.Fatal(err)
		}
		slow.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), slow, Request{}); !errors.Is(err, rules.ErrGone) {
			t.Errorf("late Commit() = %v, want ErrGone", err)
		}
		for node := range n.all {
			n.expectGone(node, id)
		}
		if _, err := n.all[2].Delete(t.Context(), id); err != nil {
			t.Errorf("second Delete() = %v, want nil", err)
		}
	})
}

func TestLoadIsMonotonicWithoutInvalidations(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		n.load(1, s.ID())
		n.cut.Store(true)
		s.Set("x", Bytes([]byte("1")))
		if err := n.all[0].Commit(t.Context(), s, Request{}); err != nil {
			t.Fatal(err)
		}
		got, err := n.all[1].Load(t.Context(), s.ID(), LoadOptions{After: s.Version()})
		if err != nil {
			t.Fatal(err)
		}
		n.expectContent(got, map[string]string{"x": "1"})
	})
}

func TestUpdateCountsConcurrentIncrements(t *testing.T) {
	for _, responses := range []string{"all arrive", "some are lost after the write", "some requests are lost"} {
		t.Run(responses, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				id := n.create(0, map[string]string{"n": "0"}).ID()
				var calls atomic.Int64
				lost := fmt.Errorf("%w: response lost", store.ErrAmbiguous)
				n.store.Inject(fake.Put, func(op *fake.Op) error {
					lose := responses != "all arrive" && calls.Add(1)%3 == 0
					if lose && responses == "some requests are lost" {
						return lost
					}
					err := op.Apply()
					if lose {
						return lost
					}
					return err
				})
				var acknowledged, unknown atomic.Int64
				var writers sync.WaitGroup
				for i := range 12 {
					writers.Go(func() {
						for range 25 {
							_, err := n.all[i%3].Update(t.Context(), id, LoadOptions{}, Request{}, increment)
							switch {
							case err == nil:
								acknowledged.Add(1)
							case errors.Is(err, ErrOutcomeUnknown):
								unknown.Add(1)
							default:
								t.Errorf("increment: %v", err)
							}
						}
					})
				}
				writers.Wait()
				got, _ := strconv.ParseInt(content(n.load(0, id))["n"], 10, 64)
				if got < acknowledged.Load() || got > acknowledged.Load()+unknown.Load() {
					t.Errorf("the counter is %d after %d acknowledged and %d unknown increments", got,
						acknowledged.Load(), unknown.Load())
				}
			})
		})
	}
}

func increment(s *Session) error {
	v, _ := s.Get("n")
	n, err := strconv.Atoi(string(v.Data))
	if err != nil {
		return err
	}
	s.Set("n", Bytes([]byte(strconv.Itoa(n+1))))
	return nil
}

// Before an ambiguous write is resolved, the same node or a peer writes many more times.
func TestCommitResolvesLostReplyAfterManyWrites(t *testing.T) {
	for name, test := range map[string]struct {
		applied bool
		busy    int // the node that writes
	}{
		"applied, another node writes":     {true, 1},
		"applied, the same node writes":    {true, 0},
		"not applied, another node writes": {false, 1},
		"not applied, the same node":       {false, 0},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
				const others = 3 * proto.MaxWrites
				s := n.create(0, map[string]string{"n": "0"})
				var lost atomic.Bool
				n.store.Inject(fake.Put, func(op *fake.Op) error {
					if !lost.CompareAndSwap(false, true) {
						return op.Apply()
					}
					if test.applied {
						if err := op.Apply(); err != nil {
							t.Error(err)
						}
					}
					for range others {
						_, err := n.all[test.busy].Update(t.Context(), s.ID(), LoadOptions{Level: Latest},
							Request{}, increment)
						if err != nil {
							t.Error(err)
						}
					}
					return store.ErrAmbiguous
				})
				_, err := n.all[0].Update(t.Context(), s.ID(), LoadOptions{}, Request{}, increment)
				if err != nil {
					t.Error(err)
				}
				n.expectContent(n.load(2, s.ID()), map[string]string{"n": strconv.Itoa(others + 1)})
			})
		})
	}
}

func TestCommitTooLargeKeepsOldContent(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.MaxBytes = 2000 }, func(t *testing.T, n *nodes) {
		s := n.create(0, map[string]string{"x": "0"})
		s.Set("big", Bytes([]byte(strings.Repeat("b", 2000))))
		if err := n.all[0].Commit(t.Context(), s, Request{}); !errors.Is(err, rules.ErrTooLarge) {
			t.Errorf("error %v, want ErrTooLarge", err)
		}
		n.expectContent(n.load(1, s.ID()), map[string]string{"x": "0"})
	})
}

func TestLoadIsolatesCorruptRecord(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		corrupt, sound := n.create(0, map[string]string{"x": "0"}), n.create(0, map[string]string{"x": "0"})
		key := n.all[0].Key(corrupt.ID())
		_, err := n.store.Store.Put(t.Context(), key, []byte("not a record"), store.PutOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := n.all[1].Load(t.Context(), corrupt.ID(), LoadOptions{}); !errors.Is(err, rules.ErrCorrupt) {
			t.Errorf("Load() of the corrupt session = %v, want ErrCorrupt", err)
		}
		n.expectContent(n.load(1, sound.ID()), map[string]string{"x": "0"})
		if _, err := n.all[1].Delete(t.Context(), corrupt.ID()); err != nil {
			t.Errorf("Delete() of the corrupt session = %v, want nil", err)
		}
	})
}

func TestManagerRejectsInvalidInput(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		for name, draft := range map[string]Draft{
			"idle timeout below a second": {Idle: time.Millisecond},
			"negative absolute timeout":   {Absolute: -5 * time.Second},
			"name too long":               {Attributes: map[string]Value{strings.Repeat("n", 300): {}}},
			"user too long":               {User: strings.Repeat("p", 300)},
		} {
			if _, err := n.all[0].Create(t.Context(), draft); !errors.Is(err, rules.ErrInvalid) {
				t.Errorf("%s: Create() = %v, want ErrInvalid", name, err)
			}
		}
	})
}

func TestParseToken(t *testing.T) {
	const id = "abcdefghijklmnopqrstuvwxyz0" // secrets have the same format as IDs
	for text, want := range map[string]Token{
		id + "~42.n1":       {Secret: id, Version: 42, Route: "n1"},
		id + "~42":          {Secret: id, Version: 42},
		id + "~42p.n1":      {Secret: id, Version: 42, Route: "n1", Remember: true},
		id + ".n1":          {Secret: id, Route: "n1"},
		id:                  {Secret: id},
		id + "~junk.n1":     {Secret: id, Route: "n1"},
		id + "~-1":          {Secret: id},
		id + "~1~2.n1":      {Secret: id, Route: "n1"},
		id + "~42.n1.extra": {Secret: id, Version: 42, Route: "n1.extra"},
	} {
		if got, ok := ParseToken(text); !ok || got != want {
			t.Errorf("ParseToken(%q) = %+v, %t; want %+v, true", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "~", ".", "short~1.n1", id + "%~1.n1", strings.Repeat("/", idChars)} {
		if got, ok := ParseToken(text); ok {
			t.Errorf("ParseToken(%q) = %+v, want none", text, got)
		}
	}
}

func FuzzParseToken(f *testing.F) {
	f.Add("abcdefghijklmnopqrstuvwxyz0~42.n1")
	f.Add("..~~")
	f.Fuzz(func(t *testing.T, s string) {
		token, ok := ParseToken(s)
		if !ok {
			return
		}
		if again, ok := ParseToken(token.Cookie()); !ok || again != token {
			t.Errorf("ParseToken(%q) = %+v, which does not round-trip", s, token)
		}
	})
}
