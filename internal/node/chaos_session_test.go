package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/tidwall/gjson"

	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
	"klatch/session"
)

// sharedSession is a session that all clients of a run use.
type sharedSession struct {
	site   site
	key    string // a short alias, for the history
	secret sessiondb.Secret
}

func (s *sharedSession) path() string { return "/v1/sessions/" + s.secret.ID() }

// cookie returns the cookie of a browser that has seen the given version.
func (s *sharedSession) cookie(seen proto.Version) string {
	return sessiondb.Token{Secret: s.secret, Version: seen}.Cookie()
}

// sessionPool holds the shared sessions.
type sessionPool struct {
	mu           sync.Mutex // guards the fields below
	living, dead []*sharedSession
}

func (p *sessionPool) add(s *sharedSession) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.living = append(p.living, s)
}

// pick returns a random session, or nil. If dead is set, one in four is a session that a client has tried to delete.
func (p *sessionPool) pick(r *rand.Rand, dead bool) *sharedSession {
	p.mu.Lock()
	defer p.mu.Unlock()
	from := p.living
	if dead && len(p.dead) > 0 && r.IntN(4) == 0 {
		from = p.dead
	}
	if len(from) == 0 {
		return nil
	}
	return pick(r, from...)
}

// contended returns one of the two sessions that all clients try to lock, or nil. home is the index of the node that a
// sticky load balancer would choose for it.
func (p *sessionPool) contended(r *rand.Rand) (s *sharedSession, home int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.living) == 0 {
		return nil, 0
	}
	home = r.IntN(min(2, len(p.living)))
	return p.living[home], home
}

func (p *sessionPool) markDead(s *sharedSession) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.Index(p.living, s); i >= 0 {
		p.living = slices.Delete(p.living, i, i+1)
		p.dead = append(p.dead, s)
	}
}

// sessionClient reads, writes, locks and deletes the shared sessions, through both APIs.
type sessionClient struct {
	*chaosClient
	pool *sessionPool
}

func (c *sessionClient) step() {
	at, dice := c.anyNode(), c.rand.IntN(100)
	switch s := c.pool.pick(c.rand, dice >= 6); {
	case dice < 3 || s == nil:
		c.create(at)
	case dice < 6 && c.oneIn(4):
		c.endDuringWrite(at, s)
	case dice < 6:
		c.end(at, s)
	case dice < 30:
		c.write(at, s, 0)
	case dice < 40:
		c.write(at, s, c.tokens[s.key])
	case dice < 55:
		c.locked(at)
	default:
		c.read(at, s, c.anyLevel())
	}
}

// foundSession converts a response of the HTTP API to a history entry.
func foundSession(r reply, err error) (history.Response, error) {
	value := gjson.GetBytes(r.Body.Bytes(), "attributes.value").String()
	return history.Response{Outcome: history.OK, Version: r.version("ETag"), Value: value}, err
}

// foundCurrent converts the session of a request to a history entry.
func foundCurrent(s *session.Current) history.Response {
	if s.ID() == "" {
		return history.Response{Outcome: history.Absent}
	}
	return history.Response{Outcome: history.OK, Version: s.Version(), Value: s.String("value")}
}

// save applies a write to the session of a request.
func save(ctx context.Context, s *session.Current, o history.Operation) (history.Response, error) {
	if s.ID() == "" { // or the write would start a new session
		return history.Response{Outcome: history.Absent}, nil
	}
	err := errors.Join(s.Set("value", o.Value), s.Set(o.Element, 0), s.Save(ctx))
	return foundCurrent(s), err
}

// attributesOf returns the attributes that a write sets, as JSON.
func attributesOf(o history.Operation) string {
	return fmt.Sprintf(`{"value":%q,%q:0}`, o.Value, o.Element)
}

func (c *sessionClient) read(at *machine, s *sharedSession, level string) {
	o := c.newRead(s.key, level)
	c.perform(at, o, func(ctx context.Context, p *process) (response history.Response, err error) {
		if level != history.Session || c.oneIn(2) {
			return foundSession(p.call(ctx, s.site, "GET "+s.path()+"?consistency="+level, "", after(o.Token)))
		}
		_, err = p.visit(ctx, s.site, s.cookie(o.Token), func(_ context.Context, current *session.Current) error {
			response = foundCurrent(current)
			return nil
		})
		return response, err
	})
}

// write changes a session if it has the version expect. If expect is zero, the write is unconditional.
func (c *sessionClient) write(at *machine, s *sharedSession, expect proto.Version) {
	o := history.Operation{Key: s.key, Kind: history.Write, Expect: expect, Value: c.next(), Element: c.next()}
	if expect != 0 {
		o.Kind = history.CAS
	}
	request, body := "PATCH "+s.path(), attributesOf(o)
	if c.oneIn(2) {
		request, body = "POST "+s.path()+"/save", `{"attributes":`+body+"}"
	}
	c.perform(at, o, func(ctx context.Context, p *process) (response history.Response, err error) {
		if expect != 0 || c.oneIn(2) {
			return foundSession(p.call(ctx, s.site, request, body, ifMatch(expect)))
		}
		_, err = p.visit(ctx, s.site, s.cookie(0), func(ctx context.Context, current *session.Current) (err error) {
			response, err = save(ctx, current, o)
			return err
		})
		return response, err
	})
}

func (c *sessionClient) create(at *machine) {
	s := &sharedSession{site: pick(c.rand, sites...), key: c.next()}
	o := history.Operation{Key: s.key, Kind: history.Create, Value: c.next(), Element: c.next()}
	created := c.perform(at, o, func(ctx context.Context, p *process) (history.Response, error) {
		r, err := p.call(ctx, s.site, "POST /v1/sessions", `{"attributes":`+attributesOf(o)+"}")
		s.secret = sessiondb.Secret(gjson.GetBytes(r.Body.Bytes(), "secret").String())
		return foundSession(r, err)
	})
	if created.Outcome == history.OK {
		c.pool.add(s)
		if c.oneIn(2) {
			c.end(at, s)
		}
	}
}

// endDuringWrite deletes a session while another client's write of it is delayed between its commit and its
// publication, and then looks for the session on every node.
func (c *sessionClient) endDuringWrite(at *machine, s *sharedSession) {
	writer := &sessionClient{chaosClient: &chaosClient{
		rig: c.rig, name: c.next(), rand: rand.New(rand.NewPCG(c.rand.Uint64(), 0)), recorder: c.recorder,
		tokens: map[string]proto.Version{}, stall: upTo(c.rand, time.Second),
	}}
	var writing sync.WaitGroup
	writing.Go(func() { writer.write(writer.anyNode(), s, 0) })
	time.Sleep(10 * time.Millisecond)
	c.end(at, s)
	writing.Wait()
	time.Sleep(100 * time.Millisecond)
	for _, n := range c.rig.nodes {
		c.read(n, s, history.Local)
	}
}

func (c *sessionClient) end(at *machine, s *sharedSession) {
	c.pool.markDead(s)
	o := history.Operation{Key: s.key, Kind: history.Delete}
	c.perform(at, o, func(ctx context.Context, p *process) (history.Response, error) {
		if c.oneIn(4) { // it waits out the unconfirmed nodes, so none is excused
			err := p.public.Tenant(s.site.tenant).Sessions().Delete(ctx, s.secret.ID())
			return history.Response{Outcome: history.OK}, err
		}
		r, err := p.call(ctx, s.site, "DELETE "+s.path(), "")
		return history.Response{Outcome: history.OK, Unconfirmed: r.unconfirmed()}, err
	})
}

// final implements finalReader.
func (s *sharedSession) final(p *process, level string) (history.Final, error) {
	r, err := p.call(context.Background(), s.site, "GET "+s.path()+"?passive=true&consistency="+level, "")
	if r.Code == http.StatusNotFound {
		return history.Final{}, nil
	}
	f := history.Final{Found: true, Version: r.version("ETag")}
	for name, value := range gjson.GetBytes(r.Body.Bytes(), "attributes").Map() {
		switch name {
		case "value":
			f.Value = value.String()
		case "count":
			f.Counter = value.Int()
		default:
			f.Elements = append(f.Elements, name)
		}
	}
	return f, err
}
