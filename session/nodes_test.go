package session

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// These mirror the timing of package sessiondb.
const (
	ownLease      = 3 * time.Second
	rotateGrace   = 10 * time.Second
	watchEvery    = 15 * time.Second
	watchGrace    = time.Minute
	idleTolerance = 10
)

// nodes is a cluster of three managers on one store. Setting cut drops all notifications.
type nodes struct {
	t       *testing.T
	store   *fake.Store
	all     []*sessiondb.Manager
	cut     atomic.Bool
	engines []*record.Engine

	secrets secrets
}

// secrets is a random source that records each generated secret by session ID.
type secrets struct{ byID sync.Map }

func (s *secrets) next() sessiondb.Secret {
	raw := make([]byte, 20)
	rand.Read(raw) // never fails
	made := sessiondb.Secret(base64.RawURLEncoding.EncodeToString(raw))
	s.byID.Store(made.ID(), made)
	return made
}

// authenticate attaches the secret to a view loaded by ID, as the middleware does.
func (n *nodes) authenticate(s *sessiondb.Session) {
	if made, ok := n.secrets.byID.Load(s.ID()); ok {
		s.Authenticate(made.(sessiondb.Secret))
	}
}

// cookie returns a session's secret, for use as a cookie value.
func (n *nodes) cookie(id string) string {
	n.t.Helper()
	made, ok := n.secrets.byID.Load(id)
	if !ok {
		n.t.Fatalf("no secret was made for session %s", id)
	}
	return string(made.(sessiondb.Secret))
}

// publisher returns the publisher for node self, which delivers synchronously.
func (n *nodes) publisher(self int) fake.Publisher {
	return fake.Publisher{Deliver: func(item proto.Notification) {
		if n.cut.Load() {
			return
		}
		from := proto.Sender{Node: n.engines[self].Node, Incarnation: n.engines[self].Writer}
		for i, engine := range n.engines {
			if i != self {
				engine.Apply(from, item)
			}
		}
	}}
}

func newNodes(t *testing.T, configure func(*sessiondb.Options)) *nodes {
	t.Helper()
	n := &nodes{t: t, store: fake.NewStore(memory.New(memory.Options{})), all: make([]*sessiondb.Manager, 3)}
	for i := range n.all {
		engine := record.New(record.Options{
			Store: n.store, Publisher: n.publisher(i), Node: fmt.Sprintf("n%d", i+1), Writer: uint64(i + 1),
		})
		opts := sessiondb.Options{Records: engine, NewSecret: n.secrets.next}
		if configure != nil {
			configure(&opts)
		}
		m, err := sessiondb.New(opts)
		if err != nil {
			t.Fatal(err)
		}
		n.all[i] = m
		n.engines = append(n.engines, engine)
	}
	return n
}

func (n *nodes) close() {
	for i, m := range n.all {
		m.Close()
		n.engines[i].Close()
	}
	if err := n.store.Close(); err != nil {
		n.t.Error(err)
	}
}

// onVirtualTime runs a three-node test in a synctest bubble, where time advances only when all goroutines are blocked.
func onVirtualTime(t *testing.T, configure func(*sessiondb.Options), test func(t *testing.T, n *nodes)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		n := newNodes(t, configure)
		defer n.close()
		test(t, n)
	})
}

func (n *nodes) create(node int, attributes map[string]string) *sessiondb.Session {
	n.t.Helper()
	draft := sessiondb.Draft{Attributes: map[string]sessiondb.Value{}}
	for name, value := range attributes {
		draft.Attributes[name] = sessiondb.Bytes([]byte(value))
	}
	s, err := n.all[node].Create(n.t.Context(), draft)
	if err != nil {
		n.t.Fatal(err)
	}
	return s
}

func (n *nodes) load(node int, id string) *sessiondb.Session {
	n.t.Helper()
	s, err := n.all[node].Load(n.t.Context(), id, sessiondb.LoadOptions{})
	if err != nil {
		n.t.Fatalf("loading on node %d: %v", node, err)
	}
	n.authenticate(s)
	return s
}

func (n *nodes) expectGone(node int, id string) {
	n.t.Helper()
	for _, level := range []record.Level{record.Local, record.Session, record.Latest} {
		_, err := n.all[node].Load(n.t.Context(), id, sessiondb.LoadOptions{Level: level, Passive: true})
		if !errors.Is(err, ErrNotFound) {
			n.t.Errorf("loading at level %s on node %d: %v, want ErrNotFound", level, node, err)
		}
	}
}

func content(s *sessiondb.Session) map[string]string {
	all := map[string]string{}
	for name, v := range s.All() {
		all[name] = string(v.Data)
	}
	return all
}

func (n *nodes) expectContent(s *sessiondb.Session, want map[string]string) {
	n.t.Helper()
	if got := fmt.Sprint(content(s)); got != fmt.Sprint(want) {
		n.t.Errorf("content %s, want %v", got, want)
	}
}

func (n *nodes) acquire(node int, id string) *sessiondb.Locked {
	n.t.Helper()
	l, err := n.all[node].Acquire(n.t.Context(), id, locks.Options{})
	if err != nil {
		n.t.Fatal(err)
	}
	n.authenticate(l.Session)
	return l
}

func (n *nodes) release(l *sessiondb.Locked) {
	n.t.Helper()
	if err := l.Release(n.t.Context()); err != nil {
		n.t.Error(err)
	}
}

func (n *nodes) value(id, name string) string {
	n.t.Helper()
	s, err := n.all[0].Load(n.t.Context(), id, sessiondb.LoadOptions{Level: record.Latest, Passive: true})
	if err != nil {
		n.t.Fatal(err)
	}
	v, _ := s.Get(name)
	return string(v.Data)
}

func (n *nodes) login(node int, name, label string) *sessiondb.Session {
	n.t.Helper()
	s, err := n.all[node].Create(n.t.Context(), sessiondb.Draft{User: name, Label: label})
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

// start replaces the request's session with a new one created from draft.
func (c *requestState) start(draft sessiondb.Draft) (*sessiondb.Session, error) {
	if c.db == nil {
		return nil, ErrNoMiddleware
	}
	s, err := c.db.StartVisit(draft)
	if err != nil {
		return nil, err
	}
	return s, c.beforeResponse(func() {
		c.end()
		c.session = s
	})
}

func sessionKey(id string) proto.Key { return proto.NewKey(proto.DefaultTenant, proto.KindSession, id) }

func userKey(name string) proto.Key { return proto.NewKey(proto.DefaultTenant, proto.KindUser, name) }

// user returns a user's stored record, which is empty if there is none.
func (n *nodes) user(name string) *proto.User {
	n.t.Helper()
	stored, err := n.store.Store.Get(n.t.Context(), userKey(name))
	if errors.Is(err, store.ErrNotFound) {
		return &proto.User{}
	}
	if err != nil {
		n.t.Fatal(err)
	}
	user, err := proto.DecodeUser(stored.Value)
	if err != nil {
		n.t.Fatal(err)
	}
	return user
}

// listed returns the number of sessions in a user's record, including expired ones.
func (n *nodes) listed(name string) int { return len(n.user(name).Sessions) }

// unlist removes all sessions from a user's stored record, without ending them.
func (n *nodes) unlist(name string) {
	n.t.Helper()
	user := n.user(name)
	user.Sessions = nil
	_, err := n.store.Store.Put(n.t.Context(), userKey(name), user.Encode(), store.PutOptions{TTL: store.Forever})
	if err != nil {
		n.t.Fatal(err)
	}
}
