package node_test

import (
	"context"
	"fmt"
	"time"

	"github.com/tidwall/gjson"

	"klatch/internal/testkit/history"
	"klatch/proto"
	"klatch/session"
)

// turn is one tenure of a session's lock, from acquisition until release or expiry.
type turn struct {
	client  *sessionClient
	name    string
	session *sharedSession

	token proto.Version
	seen  proto.Version // the version last read, on which the next write is based
	count int64         // the counter at that version
}

// locked increments the counter of a session under its lock. Either a request or the client itself holds the lock.
func (c *sessionClient) locked(at *machine) {
	s, home := c.pool.contended(c.rand)
	if s == nil {
		return
	}
	if c.rig.sticky && !c.oneIn(4) {
		at = c.rig.nodes[home]
	}
	t := &turn{client: c, name: c.next(), session: s}
	if c.oneIn(2) {
		t.inRequest(at)
	} else {
		t.overHTTP(at)
	}
}

// inRequest takes the turn in the handler of a Go program.
func (t *turn) inRequest(at *machine) {
	c, p := t.client, at.running()
	page := func(_ context.Context, s *session.Current) error {
		lock := func(ctx context.Context, p *process) (history.Response, error) {
			err := s.Lock(ctx)
			response := foundCurrent(s)
			response.Lease = t.storedToken(p)
			return response, err
		}
		if c.performOn(at, p, t.operation(history.Take), lock).Outcome != history.OK {
			return nil
		}
		t.seen = s.Version()
		t.work()
		if c.oneIn(10) {
			return nil // the middleware releases the lock
		}
		o := t.nextWrite()
		c.performOn(at, p, o, func(ctx context.Context, _ *process) (history.Response, error) {
			_ = s.Set("count", s.Int("count")+1) // a number can always be encoded
			return save(ctx, s, o)
		})
		return nil
	}
	_ = p.serve(func() error { // the history has the errors that matter
		return second(p.visit(context.Background(), t.session.site, t.session.cookie(0), page))
	})
}

// storedToken returns the token of the lock that p holds, or zero if it has lost it. A handler cannot see the token.
func (t *turn) storedToken(p *process) proto.Version {
	key, err := p.key(t.session.site, proto.KindSession, t.session.secret.ID())
	if err != nil {
		return 0
	}
	if s := t.client.rig.storedSession(key); s != nil && s.Lease != nil && s.Lease.Writer == p.incarnation {
		return s.Lease.Token
	}
	return 0
}

// overHTTP takes the turn as a client of the HTTP API, which saves once or twice on any nodes. Some clients stall until
// the lock expires, some never release it, and some write after releasing it.
func (t *turn) overHTTP(at *machine) {
	c := t.client
	if !t.take(at) {
		return
	}
	t.work()
	if c.oneIn(3) {
		if !t.save(false) {
			return // the version that was read may be stale now
		}
		t.work()
	}
	if c.oneIn(20) {
		t.free()
	}
	release := c.oneIn(2)
	released := t.save(release) && release
	if !released && !c.oneIn(10) {
		t.free()
	}
}

// work sleeps for a random time, occasionally past the lock's TTL.
func (t *turn) work() {
	limit := 30 * time.Millisecond
	if t.client.oneIn(10) {
		limit = 6 * time.Second
	}
	time.Sleep(upTo(t.client.rand, limit))
}

func (t *turn) take(at *machine) bool {
	c, s := t.client, t.session
	body := fmt.Sprintf(`{"ttl":"%dms"}`, 100+c.rand.IntN(1000))
	taken := c.perform(at, t.operation(history.Take), func(ctx context.Context, p *process) (history.Response, error) {
		r, err := p.call(ctx, s.site, "POST "+s.path()+"/lock", body)
		attributes := gjson.GetBytes(r.Body.Bytes(), "session.attributes")
		t.token = r.version("Klatch-Lock")
		t.seen = r.version("ETag")
		t.count = attributes.Get("count").Int()
		value := attributes.Get("value").String()
		return history.Response{Outcome: history.OK, Version: t.seen, Value: value, Lease: t.token}, err
	})
	return taken.Outcome == history.OK
}

func (t *turn) save(release bool) bool {
	c, s, o := t.client, t.session, t.nextWrite()
	t.count++
	request := fmt.Sprintf("PATCH %s?release=%t", s.path(), release)
	body := fmt.Sprintf(`{"value":%q,%q:0,"count":%d}`, o.Value, o.Element, t.count)
	saved := c.perform(c.anyNode(), o, func(ctx context.Context, p *process) (history.Response, error) {
		return foundSession(p.call(ctx, s.site, request, body, t.header()))
	})
	t.seen = saved.Version
	return saved.Outcome == history.OK
}

func (t *turn) free() {
	c, s := t.client, t.session
	c.perform(c.anyNode(), t.operation(history.Free), func(ctx context.Context, p *process) (history.Response, error) {
		_, err := p.call(ctx, s.site, "DELETE "+s.path()+"/lock", "", t.header())
		return history.Response{Outcome: history.OK}, err
	})
}

func (t *turn) header() string { return "Klatch-Lock: " + t.token.String() }

func (t *turn) operation(kind history.Kind) history.Operation {
	return history.Operation{Key: t.session.key, Kind: kind, Turn: t.name}
}

// nextWrite returns an increment of the version last read. It counts as a CAS, which the lock alone must ensure.
func (t *turn) nextWrite() history.Operation {
	o := t.operation(history.CAS)
	o.Expect = t.seen
	o.Value = t.client.next()
	o.Element = t.client.next()
	o.Delta = 1
	return o
}
