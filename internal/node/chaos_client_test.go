package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/testkit/history"
	"klatch/proto"
	"klatch/store"
)

// keys tracks the sessions shared by all clients in a run. A key is a short alias that ids maps to the session ID.
type keys struct {
	mu     sync.Mutex // guards the fields below
	living []string
	dead   []string
	ids    map[string]string
}

func (k *keys) add(key, id string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.ids[key] = id
	k.living = append(k.living, key)
}

// pick returns a random session. If dead is set, one in four is a session that a client has tried to delete.
func (k *keys) pick(r *rand.Rand, dead bool) (key, id string, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	from := k.living
	if dead && len(k.dead) > 0 && r.IntN(4) == 0 {
		from = k.dead
	}
	if len(from) == 0 {
		return "", "", false
	}
	key = from[r.IntN(len(from))]
	return key, k.ids[key], true
}

// contended returns one of the two sessions that all clients try to lock. home is the index of the node that a sticky
// load balancer would choose for it.
func (k *keys) contended(r *rand.Rand) (key, id string, home int, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.living) == 0 {
		return "", "", 0, false
	}
	home = r.IntN(min(2, len(k.living)))
	key = k.living[home]
	return key, k.ids[key], home, true
}

func (k *keys) markDead(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if i := slices.Index(k.living, key); i >= 0 {
		k.living = slices.Delete(k.living, i, i+1)
		k.dead = append(k.dead, key)
	}
}

// chaosClient is a user whose requests go to random nodes.
type chaosClient struct {
	rig      *rig
	name     string
	rand     *rand.Rand
	recorder *history.Recorder
	keys     *keys
	tokens   map[string]proto.Version
	count    int
	stall    time.Duration // see stallKey
}

// run issues random operations until the deadline.
func (c *chaosClient) run(until time.Time) {
	for time.Now().Before(until) {
		c.step()
		time.Sleep(time.Duration(c.rand.Int64N(int64(60 * time.Millisecond))))
	}
}

func (c *chaosClient) step() {
	at := c.rig.nodes[c.rand.IntN(len(c.rig.nodes))]
	switch dice := c.rand.IntN(100); {
	case dice < 3:
		c.create(at)
	case dice < 6:
		c.delete(at)
	case dice < 30:
		c.write(at, false)
	case dice < 40:
		c.write(at, true)
	case dice < 55:
		c.locked(at)
	default:
		c.read(at, []string{history.Local, history.Session, history.Session, history.Latest}[c.rand.IntN(4)])
	}
}

// next returns a value that is unique across clients.
func (c *chaosClient) next() string {
	c.count++
	return fmt.Sprintf("%s-%d", c.name, c.count)
}

// perform runs an operation on a node and records the result. The operation fails if the node is down, and stays
// pending if the node crashes while it is in flight.
func (c *chaosClient) perform(
	at *machine, o history.Operation, do func(context.Context, *sessiondb.Manager) (history.Response, error),
) {
	c.performOn(at, at.running(), o, do)
}

// performOn is like perform but targets a specific incarnation.
func (c *chaosClient) performOn(
	at *machine, engine *process, o history.Operation,
	do func(context.Context, *sessiondb.Manager) (history.Response, error),
) {
	o.Client, o.Node = c.name, at.name
	pending := c.recorder.Begin(o)
	if engine == nil || engine.drained.Load() {
		pending.End(history.Response{Outcome: history.Failed, Note: "the node is down"})
		return
	}
	engine.requests.Add(1)
	defer engine.requests.Add(-1)
	timeout := 30 * time.Second
	if c.rand.IntN(5) == 0 {
		timeout = time.Duration(c.rand.Int64N(int64(100 * time.Millisecond)))
	}
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), stallKey{}, c.stall), timeout)
	defer cancel()
	response, err := do(ctx, engine.sessions)
	if engine.store.dead.Load() {
		return
	}
	if err != nil {
		response = refusal(o, err)
	}
	pending.End(response)
	if response.Outcome == history.OK {
		c.tokens[o.Key] = max(c.tokens[o.Key], response.Version)
	}
}

// refusal maps an error to the outcome that the client can infer from it.
func refusal(o history.Operation, err error) history.Response {
	response := history.Response{Outcome: history.Unknown, Note: err.Error()}
	var conflict *sessiondb.ConflictError
	switch {
	case errors.As(err, &conflict):
		response.Outcome, response.Version = history.Conflict, conflict.Current
	case errors.Is(err, sessiondb.ErrNotFound), errors.Is(err, sessiondb.ErrGone):
		response.Outcome = history.Absent
	case errors.Is(err, sessiondb.ErrOutcomeUnknown), errors.Is(err, store.ErrAmbiguous):
	case errors.Is(err, sessiondb.ErrLocked), errors.Is(err, sessiondb.ErrLockLost):
		response.Outcome = history.Failed
	case errors.Is(err, store.ErrUnavailable), o.Kind == history.Read:
		response.Outcome = history.Failed
	}
	return response
}

func found(s *sessiondb.Session, err error) (history.Response, error) {
	if err != nil {
		return history.Response{}, err
	}
	value, _ := s.Get("value")
	return history.Response{Outcome: history.OK, Version: s.Version(), Value: string(value.Data)}, nil
}

func (c *chaosClient) read(at *machine, level string) {
	if key, id, ok := c.keys.pick(c.rand, true); ok {
		c.readSession(at, key, id, level)
	}
}

func (c *chaosClient) readSession(at *machine, key, id, level string) {
	o := history.Operation{Key: key, Kind: history.Read, Level: level}
	if level == history.Session {
		o.Token = c.tokens[key]
	}
	parsed, err := record.ParseLevel(level)
	if err != nil {
		c.rig.t.Error(err)
	}
	c.perform(at, o, func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
		return found(m.Load(ctx, id, sessiondb.LoadOptions{Level: parsed, After: o.Token}))
	})
}

func (c *chaosClient) write(at *machine, conditional bool) {
	if key, id, ok := c.keys.pick(c.rand, true); ok {
		c.writeSession(at, key, id, conditional)
	}
}

func (c *chaosClient) writeSession(at *machine, key, id string, conditional bool) {
	o := history.Operation{Key: key, Kind: history.Write, Value: c.next(), Element: c.next()}
	if conditional && c.tokens[key] > 0 {
		o.Kind, o.Expect = history.CAS, c.tokens[key]
	}
	c.perform(at, o, func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
		return found(m.Update(ctx, id, sessiondb.LoadOptions{}, sessiondb.Request{IfMatch: o.Expect},
			func(s *sessiondb.Session) error {
				s.Set("value", sessiondb.Bytes([]byte(o.Value)))
				s.Set(o.Element, sessiondb.Bytes(nil))
				return nil
			}))
	})
}

func (c *chaosClient) create(at *machine) {
	o := history.Operation{Key: c.next(), Kind: history.Create, Value: c.next(), Element: c.next()}
	engine := at.running()
	if engine == nil {
		return
	}
	s, err := engine.sessions.Start(sessiondb.Draft{Attributes: map[string]sessiondb.Value{
		"value": sessiondb.Bytes([]byte(o.Value)), o.Element: sessiondb.Bytes(nil),
	}})
	if err != nil {
		c.rig.t.Error(err)
		return
	}
	c.perform(at, o, func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
		return found(s, m.Commit(ctx, s, sessiondb.Request{}))
	})
	if c.tokens[o.Key] > 0 { // share the session only if the write was acknowledged
		c.keys.add(o.Key, s.ID())
		if c.rand.IntN(2) == 0 {
			c.end(at, o.Key, s.ID())
		}
	}
}

func (c *chaosClient) delete(at *machine) {
	key, id, ok := c.keys.pick(c.rand, false)
	switch {
	case !ok:
	case c.rand.IntN(4) == 0:
		c.endDuringWrite(at, key, id)
	default:
		c.end(at, key, id)
	}
}

// endDuringWrite deletes a session while another client's write of it is delayed between its commit and its
// publication, and then looks for the session on every node.
func (c *chaosClient) endDuringWrite(at *machine, key, id string) {
	writer := &chaosClient{
		rig: c.rig, name: c.next(), rand: rand.New(rand.NewPCG(c.rand.Uint64(), 0)), recorder: c.recorder,
		tokens: map[string]proto.Version{}, stall: time.Duration(c.rand.Int64N(int64(time.Second))),
	}
	var writing sync.WaitGroup
	writing.Go(func() { writer.writeSession(c.rig.nodes[writer.rand.IntN(len(c.rig.nodes))], key, id, false) })
	time.Sleep(10 * time.Millisecond)
	c.end(at, key, id)
	writing.Wait()
	time.Sleep(100 * time.Millisecond)
	for _, n := range c.rig.nodes {
		c.readSession(n, key, id, history.Local)
	}
}

func (c *chaosClient) end(at *machine, key, id string) {
	c.keys.markDead(key)
	c.perform(at, history.Operation{Key: key, Kind: history.Delete},
		func(ctx context.Context, m *sessiondb.Manager) (history.Response, error) {
			unconfirmed, err := m.Delete(ctx, id)
			return history.Response{Outcome: history.OK, Unconfirmed: unconfirmed}, err
		})
}

// final reads the final state of every session from the store.
func (k *keys) final(at *machine) (map[string]history.Final, error) {
	all := map[string]history.Final{}
	for key, id := range k.ids {
		s, err := at.running().sessions.Load(context.Background(), id,
			sessiondb.LoadOptions{Level: record.Latest, Passive: true})
		if errors.Is(err, sessiondb.ErrNotFound) {
			continue
		}
		if err != nil {
			return nil, err
		}
		f := history.Final{Found: true, Version: s.Version()}
		for name, value := range s.All() {
			switch {
			case name == "value":
				f.Value = string(value.Data)
			case name == "count":
				f.Counter, _ = strconv.ParseInt(string(value.Data), 10, 64)
			case strings.Contains(name, "-"):
				f.Elements = append(f.Elements, name)
			}
		}
		all[key] = f
	}
	return all, nil
}
