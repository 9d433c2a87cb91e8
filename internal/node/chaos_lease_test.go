package node_test

import (
	"context"
	"strconv"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// turn is one tenure of a session lease, from acquisition until release or expiry. The holder is either a request on a
// node or the client itself.
type turn struct {
	client  *chaosClient
	name    string
	key, id string

	at     *machine
	engine *process         // the incarnation that runs the request
	lease  *sessiondb.Lease // nil if the client holds the lease
	token  proto.Version

	seen  proto.Version // the version last read, on which the next write is based
	count int64         // the counter at that version
}

// locked performs one or two read-modify-writes on a session under a lease. Some clients stall until the lease expires,
// some never release it, and some write after releasing it.
func (c *chaosClient) locked(at *machine) {
	key, id, home, ok := c.keys.contended(c.rand)
	if c.rig.sticky && c.rand.IntN(4) > 0 {
		at = c.rig.nodes[home]
	}
	engine := at.running()
	if !ok || engine == nil {
		return
	}
	t := &turn{client: c, name: c.next(), key: key, id: id, at: at, engine: engine}
	if !t.take(c.rand.IntN(2) == 0) {
		return
	}
	if t.lease != nil {
		defer t.lease.Release(context.Background()) // handlers always release, even on a crashed node
	}
	t.work()
	if c.rand.IntN(3) == 0 {
		if !t.save(false) {
			return // the version that was read may be stale now
		}
		t.work()
	}
	if c.rand.IntN(20) == 0 {
		t.free()
	}
	release := c.rand.IntN(2) == 0
	if saved := t.save(release); !(saved && release) && c.rand.IntN(10) > 0 {
		t.free()
	}
}

// work sleeps for a random time, occasionally past the lease's TTL.
func (t *turn) work() {
	most := 30 * time.Millisecond
	if t.client.rand.IntN(10) == 0 {
		most = 6 * time.Second
	}
	time.Sleep(time.Duration(t.client.rand.Int64N(int64(most))))
}

// take acquires the lease, for a request or for the client itself.
func (t *turn) take(request bool) (taken bool) {
	ttl := 100*time.Millisecond + time.Duration(t.client.rand.Int64N(int64(time.Second)))
	t.client.performOn(t.at, t.engine, t.operation(history.Take),
		func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
			var s *sessiondb.Session
			var err error
			if !request {
				t.token, s, err = m.Locker().AcquireForClient(ctx, t.id, sessiondb.LeaseOptions{TTL: ttl})
			} else if t.lease, err = m.Locker().Acquire(ctx, t.id, sessiondb.LeaseOptions{}); err == nil {
				t.token, s = t.engine.leased(t.id), t.lease.Session()
			}
			taken = err == nil
			response, err := t.saw(s, err)
			response.Lease = t.token
			return response, err
		})
	return taken
}

// save writes the next change, based on the version last read. With a client-held lease, any node accepts it.
func (t *turn) save(release bool) (saved bool) {
	c := t.client
	o := t.operation(history.CAS)
	o.Expect, o.Value, o.Element, o.Delta = t.seen, c.next(), c.next(), 1
	change := func(s *sessiondb.Session) error {
		s.Set("value", sessiondb.Bytes([]byte(o.Value)))
		s.Set(o.Element, sessiondb.Bytes(nil))
		s.Set("count", sessiondb.Bytes(strconv.AppendInt(nil, t.count+1, 10)))
		return nil
	}
	save := func(ctx context.Context, m *sessiondb.Manager) (s *sessiondb.Session, err error) {
		if t.lease == nil {
			return m.Update(ctx, t.id, sessiondb.LoadOptions{},
				sessiondb.Request{Lease: t.token, Release: release},
				change)
		}
		s = t.lease.Session()
		_ = change(s)
		return s, m.Commit(ctx, s, sessiondb.Request{Release: release})
	}
	t.perform(o, func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
		s, err := save(ctx, m)
		saved = err == nil
		return t.saw(s, err)
	})
	return saved
}

func (t *turn) free() {
	t.perform(t.operation(history.Free), func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
		if t.lease != nil {
			return history.Response{Outcome: history.OK}, t.lease.Release(ctx)
		}
		return history.Response{Outcome: history.OK}, m.Locker().Release(ctx, t.id, t.token)
	})
}

func (t *turn) operation(kind history.Kind) history.Operation {
	return history.Operation{Key: t.key, Kind: kind, Turn: t.name}
}

// perform runs an operation on the request's node, or on a random node if the client holds the lease.
func (t *turn) perform(o history.Operation, do func(context.Context, *sessiondb.Manager) (history.Response, error)) {
	c := t.client
	if t.lease != nil {
		c.performOn(t.at, t.engine, o, do)
		return
	}
	c.perform(c.rig.nodes[c.rand.IntN(len(c.rig.nodes))], o, do)
}

// saw records the version and counter on which the next write is based.
func (t *turn) saw(s *sessiondb.Session, err error) (history.Response, error) {
	if err == nil {
		count, _ := s.Get("count")
		t.seen = s.Version()
		t.count, _ = strconv.ParseInt(string(count.Data), 10, 64) // a missing counter parses as 0
	}
	return found(s, err)
}

// leased returns the token of this incarnation's lease on a session, or zero if the lease was lost.
func (e *process) leased(id string) proto.Version {
	key := proto.Key{Tenant: proto.DefaultTenant, Kind: proto.KindSession, ID: id}
	record, err := e.store.store.Get(context.Background(), key)
	if err != nil {
		return 0
	}
	if s, err := proto.DecodeSession(record.Value); err == nil && s.Lease != nil && s.Lease.Writer == e.incarnation {
		return s.Lease.Token
	}
	return 0
}
