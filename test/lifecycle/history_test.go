//go:build e2e && linux

package lifecycle

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"klatch/internal/loadgen"
	"klatch/internal/testkit/history"
	"klatch/proto"
)

// convergenceBound is how long healthy nodes may take to agree. It is below the near cache's maximum age, so that it is
// not enough for stale entries to age out.
const convergenceBound = 15 * time.Second

var levels = []string{history.Local, history.Session, history.Latest}

// checkHistoryOf records concurrent clients during a fault and the recovery, and checks every consistency guarantee.
func (s *site) checkHistoryOf(fault action) {
	r := &recording{site: s, recorder: history.NewRecorder(time.Now), paths: map[string]string{}}
	r.mustServe = fault.betweenNodes && s.kind != onCluster // every node still reaches the store
	operator := r.newClient()
	r.locked = operator.mustCreate()
	for range 6 {
		r.live = append(r.live, operator.mustCreate())
	}
	steps := []func(){r.newClient().replace}
	for range 2 {
		steps = append(steps, r.newClient().browse, r.newClient().writeAndRead, r.newClient().writeLocked)
	}
	load := loadgen.Workload{Clients: len(steps), Pause: 100 * time.Millisecond, Do: func(i, _ int) { steps[i]() }}
	load.While(s.t.Context(), func() {
		s.sleep(time.Second) // fills the caches
		fault.run(s)
		s.awaitHealthy()
	})

	final := operator.awaitConvergence()
	recorded := r.recorder.History()
	err := history.Check(recorded,
		history.Linearizable{}, history.ReadYourWrites{}, history.MonotonicReads{}, history.TokenHonoured{},
		history.MutualExclusion{}, history.NothingLost{Final: final},
		history.NoResurrection{Grace: stalenessBound}, history.BoundedStaleness{Bound: stalenessBound},
	)
	if err != nil {
		s.violation("%v", err)
	}
	outcomes := map[history.Outcome]int{}
	for _, o := range recorded {
		outcomes[o.Outcome]++
	}
	s.logf("operations checked: %v", outcomes)
}

// recording is a set of sessions, and the history of the requests for them.
type recording struct {
	site      *site
	recorder  *history.Recorder
	mustServe bool   // a request may fail only because of a lock
	locked    string // key of the session that is written only under its lock
	names     atomic.Int64

	mu      sync.Mutex        // guards the fields below
	paths   map[string]string // by key
	live    []string          // keys, oldest first
	deleted []string          // keys for which a deletion was attempted
}

func (r *recording) unique(prefix string) string { return fmt.Sprint(prefix, r.names.Add(1)) }

func (r *recording) path(key string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.paths[key]
}

// anyKey returns the key of a live session, or of one of the n that were deleted last.
func (r *recording) anyKey(n int) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return anyOf(slices.Concat(r.live, r.deleted[max(0, len(r.deleted)-n):]))
}

// recordedClient sends one request at a time, to any node, ready or not.
type recordedClient struct {
	*recording
	name string
	seen map[string]proto.Version // highest version by key
}

func (r *recording) newClient() *recordedClient {
	return &recordedClient{recording: r, name: r.unique("client"), seen: map[string]proto.Version{}}
}

func (c *recordedClient) anyNode() *process { return c.site.clients.anyNode() }

func (c *recordedClient) browse() { c.read(c.anyNode(), c.anyKey(6), anyOf(levels)) }

// writeAndRead writes a session, sometimes conditionally, and reads it back through any node.
func (c *recordedClient) writeAndRead() {
	key := c.anyKey(0)
	o, body := c.newWrite(history.Write, key)
	var headers []string
	if c.seen[key] > 0 && rand.N(4) == 0 {
		o.Kind = history.CAS
		o.Expect = c.seen[key]
		headers = []string{"If-Match", strconv.Quote(o.Expect.String())}
	}
	c.send(c.anyNode(), o, http.MethodPatch, c.path(key), body, headers...)
	c.read(c.anyNode(), key, history.Session)
}

// writeLocked reads and writes a session under its lock. It sometimes lets the lock expire in between.
func (c *recordedClient) writeLocked() {
	path := c.path(c.locked)
	take := history.Operation{Key: c.locked, Kind: history.Take, Turn: c.unique("turn")}
	taken := c.send(c.anyNode(), take, http.MethodPost, path+"/lock", `{"ttl":"1s","wait":"2s"}`)
	if taken.Outcome != history.OK {
		return
	}
	if rand.N(10) == 0 {
		time.Sleep(rand.N(2 * time.Second))
	}
	o, body := c.newWrite(history.CAS, c.locked)
	o.Turn = take.Turn
	o.Expect = taken.Version
	c.send(c.anyNode(), o, http.MethodPatch, path+"?release", body, "Klatch-Lock", taken.Lease.String())
}

// replace creates a session and deletes the oldest one.
func (c *recordedClient) replace() {
	time.Sleep(time.Second) // a session must live longer than stalenessBound
	key, err := c.create()
	if err != nil {
		return // the failure is in the history
	}
	c.mu.Lock()
	oldest := c.live[0]
	c.live = append(c.live[1:], key)
	c.deleted = append(c.deleted, oldest)
	c.mu.Unlock()
	c.send(c.anyNode(), history.Operation{Key: oldest, Kind: history.Delete}, http.MethodDelete, c.path(oldest), "")
}

// newWrite returns a write of two attributes: "value", which all clients overwrite, and one that is unique to it.
func (c *recordedClient) newWrite(kind history.Kind, key string) (o history.Operation, attributes string) {
	o = history.Operation{Key: key, Kind: kind, Value: c.unique("v"), Element: c.unique("e")}
	return o, fmt.Sprintf(`{"value":%q,%q:"x"}`, o.Value, o.Element)
}

func (c *recordedClient) create() (key string, err error) {
	o, attributes := c.newWrite(history.Create, c.unique("s"))
	got := c.send(c.anyNode(), o, http.MethodPost, "/v1/sessions", `{"attributes":`+attributes+`}`)
	if got.Outcome != history.OK {
		return "", errors.New(got.Note)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.paths[o.Key] = "/v1/sessions/" + got.session.ID
	return o.Key, nil
}

func (c *recordedClient) mustCreate() (key string) {
	c.site.await("a new session", func() (err error) {
		key, err = c.create()
		return err
	})
	return key
}

func (c *recordedClient) read(p *process, key, level string) result {
	o := history.Operation{Key: key, Kind: history.Read, Level: level}
	var headers []string
	if level == history.Session && c.seen[key] > 0 {
		o.Token = c.seen[key]
		headers = []string{"Klatch-After", o.Token.String()}
	}
	return c.send(p, o, http.MethodGet, c.path(key)+"?consistency="+level, "", headers...)
}

// send sends a request, unless p is nil, and records it with its result.
func (c *recordedClient) send(p *process, o history.Operation, method, path, body string, headers ...string) result {
	if p == nil {
		return failure(history.Failed, "no node runs")
	}
	o.Client = c.name
	o.Node = p.name
	pending := c.recorder.Begin(o)
	got, err := request(requestTimeout, method, "http://"+p.ip+apiPort+path, body, headers...)
	if c.mustServe && (err != nil || got.status >= http.StatusInternalServerError) {
		c.site.violation("%s %s on %s = %s, %v, although it reaches the store", method, path, p.name, got, err)
	}
	outcome, err := interpret(o.Kind, got, err)
	pending.End(outcome.Response)
	if err != nil {
		c.site.violation("%s %s on %s = %s: %v", method, path, p.name, got, err)
	}
	if outcome.Outcome == history.OK {
		c.seen[o.Key] = max(c.seen[o.Key], outcome.Version)
	}
	return outcome
}

// result is a response in the terms of the history checker.
type result struct {
	history.Response
	session recordedSession
}

type recordedSession struct {
	ID         string
	Version    proto.Version `json:",string"`
	Attributes map[string]string
}

func failure(outcome history.Outcome, note string) result {
	return result{Response: history.Response{Outcome: outcome, Note: note}}
}

// interpret converts a response or a transport error. It returns an error for a response that no fault explains.
func interpret(kind history.Kind, got response, transportErr error) (result, error) {
	if transportErr != nil {
		var opErr *net.OpError
		if kind == history.Read || errors.As(transportErr, &opErr) && opErr.Op == "dial" {
			return failure(history.Failed, transportErr.Error()), nil
		}
		return failure(history.Unknown, transportErr.Error()), nil
	}
	if got.status/100 != 2 {
		return interpretProblem(got)
	}
	var lock struct {
		Token   proto.Version `json:",string"`
		Session recordedSession
	}
	var err error
	if kind == history.Take {
		err = json.Unmarshal(got.body, &lock)
	} else if kind != history.Delete {
		err = json.Unmarshal(got.body, &lock.Session)
	}
	return result{session: lock.Session, Response: history.Response{
		Outcome: history.OK, Version: lock.Session.Version, Value: lock.Session.Attributes["value"],
		Lease: lock.Token, Unconfirmed: got.unconfirmed(),
	}}, err
}

func interpretProblem(got response) (result, error) {
	var problem struct {
		Type           string
		CurrentVersion proto.Version `json:",string"`
	}
	if err := json.Unmarshal(got.body, &problem); err != nil {
		return failure(history.Unknown, ""), err
	}
	switch name := strings.TrimPrefix(problem.Type, "urn:klatch:error:"); {
	case name == "outcome-unknown":
		return failure(history.Unknown, name), nil
	case name == "session-gone":
		return failure(history.Absent, name), nil
	case name == "lock-lost", got.status == http.StatusLocked, got.status == http.StatusServiceUnavailable:
		return failure(history.Failed, name), nil
	case got.status == http.StatusPreconditionFailed:
		return result{Response: history.Response{Outcome: history.Conflict, Version: problem.CurrentVersion}}, nil
	default:
		return failure(history.Unknown, name), errors.New("unexpected problem")
	}
}

// awaitConvergence waits until every node serves the store's state of each session from its cache, and returns these
// states by key. The other clients must have stopped.
func (c *recordedClient) awaitConvergence() map[string]history.Final {
	final := map[string]history.Final{}
	deadline := time.Now().Add(convergenceBound)
	for key := range c.paths {
		c.site.await("the nodes to agree", func() (err error) {
			final[key], err = c.agreedState(key)
			if err != nil && time.Now().After(deadline) {
				c.site.violation("the nodes disagree %s after they recovered: %v", convergenceBound, err)
			}
			return err
		})
	}
	return final
}

func (c *recordedClient) agreedState(key string) (history.Final, error) {
	cached := map[string]result{} // read first, because reading the store refreshes a node's cache
	for _, p := range c.site.processes() {
		cached[p.name] = c.read(p, key, history.Local)
	}
	want := c.read(c.site.servers()[0].process, key, history.Latest)
	for name, got := range cached {
		if got.Outcome == history.Failed || got.Outcome != want.Outcome || got.Version != want.Version {
			return history.Final{}, fmt.Errorf("%s on %s = %+v, want %+v", key, name, got.Response, want.Response)
		}
	}
	return history.Final{
		Found: want.Outcome == history.OK, Version: want.Version, Value: want.Value,
		Elements: without(slices.Collect(maps.Keys(want.session.Attributes)), "value"),
	}, nil
}
