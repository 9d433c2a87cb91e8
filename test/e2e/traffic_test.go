//go:build e2e && linux

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/history"
	"klatch/proto"
)

// stalenessBound is how long after a write a node may still serve the old value. Slow machines need no slack, because a
// node checks an entry's freshness after the request has arrived.
const stalenessBound = 3 * time.Second

// requestLimit is the timeout for recorded requests. It is long, so that slow responses are checked too.
const requestLimit = 40 * time.Second

// traffic runs clients that read and write sessions on a network, and records the history.
type traffic struct {
	t        *testing.T
	network  *network
	recorder *history.Recorder
	stop     context.CancelFunc
	stopped  context.Context
	running  sync.WaitGroup

	documents []string // document IDs; set before the clients start

	mu     sync.Mutex // guards the fields below
	ids    map[string]string
	living []string // keys of sessions with no delete attempt
	dead   []string // keys of sessions with a delete attempt
	locked []string // keys of sessions updated only under a lease
	count  int      // counter for unique key, client and value names
}

// newTraffic creates the given number of sessions. Use run to start clients.
func newTraffic(n *network, sessions int) *traffic {
	n.t.Helper()
	stopped, stop := context.WithCancel(n.t.Context())
	tr := &traffic{
		t: n.t, network: n, recorder: history.NewRecorder(time.Now), stop: stop, stopped: stopped,
		ids: map[string]string{},
	}
	setup := tr.client("setup", n.nodes...)
	for range sessions {
		if !setup.create() {
			n.t.Fatal("the nodes do not create sessions")
		}
	}
	return tr
}

// client sends and records requests. It is not safe for concurrent use.
type client struct {
	traffic *traffic
	name    string
	nodes   []*netNode // each request goes to a random one
	rand    *rand.Rand
	tokens  map[string]proto.Version // highest version seen per key
}

func (tr *traffic) client(name string, nodes ...*netNode) *client {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.count++
	return &client{
		tr, fmt.Sprintf("%s%d", name, tr.count), nodes, rand.New(rand.NewPCG(uint64(tr.count), 0)),
		map[string]proto.Version{},
	}
}

// run starts n clients that call step in a loop, with jittered pauses, until finish is called.
func (tr *traffic) run(n int, pause time.Duration, name string, step func(*client), nodes ...*netNode) {
	for range n {
		c := tr.client(name, nodes...)
		tr.running.Go(func() {
			for tr.stopped.Err() == nil {
				step(c)
				select {
				case <-tr.stopped.Done():
				case <-time.After(pause/2 + time.Duration(c.rand.Int64N(int64(pause)))):
				}
			}
		})
	}
}

// finish stops the clients and waits for their in-flight requests.
func (tr *traffic) finish() {
	tr.stop()
	tr.running.Wait()
}

// The following methods are steps for run.

func (c *client) reads() {
	key := c.anyKey()
	c.read(c.anyNode(), key, []string{history.Local, history.Session, history.Session, history.Latest}[c.rand.IntN(4)])
}

func (c *client) writes() {
	if key := c.livingKey(); c.rand.IntN(4) == 0 && c.tokens[key] > 0 {
		c.write(c.anyNode(), key, c.tokens[key])
	} else {
		c.write(c.anyNode(), key, 0)
	}
}

// writesAndReads writes a session through one random node and reads it back through another, as a browser would.
func (c *client) writesAndReads() {
	key := c.livingKey()
	c.write(c.anyNode(), key, 0)
	c.read(c.anyNode(), key, history.Session)
}

// deletes creates one session and deletes another. It skips the delete if creation fails, so the pool never runs dry.
func (c *client) deletes() {
	if c.create() {
		c.delete(c.anyNode())
	}
}

func (c *client) anyNode() *netNode { return c.nodes[c.rand.IntN(len(c.nodes))] }

func (c *client) livingKey() string {
	c.traffic.mu.Lock()
	defer c.traffic.mu.Unlock()
	return c.traffic.living[c.rand.IntN(len(c.traffic.living))]
}

// anyKey returns a random session key. It sometimes picks a deleted session, which nodes must not find.
func (c *client) anyKey() string {
	c.traffic.mu.Lock()
	defer c.traffic.mu.Unlock()
	keys := c.traffic.living
	if dead := c.traffic.dead; len(dead) > 0 && c.rand.IntN(4) == 0 {
		keys = dead[max(0, len(dead)-10):]
	}
	return keys[c.rand.IntN(len(keys))]
}

func (tr *traffic) next(prefix string) string {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.count++
	return fmt.Sprintf("%s%d", prefix, tr.count)
}

func (c *client) create() (ok bool) {
	tr := c.traffic
	key, value, element := tr.next("s"), tr.next("v"), tr.next("e")
	got := c.call(c.anyNode(), history.Operation{Key: key, Kind: history.Create, Value: value, Element: element},
		http.MethodPost, "/v1/sessions", fmt.Sprintf(`{"attributes":{"value":%q,%q:1}}`, value, element))
	if got.status != http.StatusCreated {
		return false
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	tr.ids[key] = got.session.ID
	tr.living = append(tr.living, key)
	return true
}

func (c *client) read(n *netNode, key, level string) reply {
	o := history.Operation{Key: key, Kind: history.Read, Level: level}
	var headers []string
	if level == history.Session && c.tokens[key] > 0 {
		o.Token = c.tokens[key]
		headers = []string{"Klatch-After: " + o.Token.String()}
	}
	return c.call(n, o, http.MethodGet, c.path(key)+"?consistency="+level, "", headers...)
}

// write sets two attributes: "value", which all clients overwrite, and one unique to this write. If expect is nonzero,
// the write is conditional on that version.
func (c *client) write(n *netNode, key string, expect proto.Version) reply {
	o := history.Operation{
		Key: key, Kind: history.Write, Value: c.traffic.next("v"), Element: c.traffic.next("e"), Expect: expect,
	}
	var headers []string
	if expect > 0 {
		o.Kind, headers = history.CAS, []string{fmt.Sprintf(`If-Match: "%s"`, expect)}
	}
	return c.call(n, o, http.MethodPatch, c.path(key), fmt.Sprintf(`{"value":%q,%q:1}`, o.Value, o.Element), headers...)
}

func (c *client) delete(n *netNode) {
	tr := c.traffic
	tr.mu.Lock()
	i := c.rand.IntN(len(tr.living))
	key := tr.living[i]
	tr.living = slices.Delete(tr.living, i, i+1)
	tr.dead = append(tr.dead, key)
	tr.mu.Unlock()
	c.call(n, history.Operation{Key: key, Kind: history.Delete}, http.MethodDelete, c.path(key), "")
}

func (c *client) path(key string) string {
	c.traffic.mu.Lock()
	defer c.traffic.mu.Unlock()
	return "/v1/sessions/" + c.traffic.ids[key]
}

// call sends a session request and records it with its response. An unexpected response fails the test.
func (c *client) call(n *netNode, o history.Operation, method, path, body string, headers ...string) reply {
	return c.callWith(outcome, n, o, method, path, body, headers...)
}

// interpret converts a response for the history checker. It returns an error if the response is unexpected.
type interpret func(o history.Operation, got reply, err error) (history.Response, error)

// callWith is like call, with a custom interpreter for the response.
func (c *client) callWith(
	outcome interpret, n *netNode, o history.Operation, method, path, body string, headers ...string,
) reply {
	o.Client, o.Node = c.name, n.name
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.traffic.t.Context()), requestLimit)
	defer cancel()
	pending := c.traffic.recorder.Begin(o)
	got, err := request(ctx, method, "http://"+n.api+path, body, headers...)
	result, wrong := outcome(o, got, err)
	pending.End(result)
	if wrong != nil {
		c.traffic.t.Errorf("%s %s at %s: %v", method, path, n.name, wrong)
	}
	if result.Outcome == history.OK {
		c.tokens[o.Key] = max(c.tokens[o.Key], result.Version)
	}
	return got
}

// outcome interprets responses to session requests.
func outcome(o history.Operation, got reply, err error) (history.Response, error) {
	var refused *net.OpError
	switch {
	case errors.As(err, &refused) && refused.Op == "dial", err != nil && o.Kind == history.Read:
		return history.Response{Outcome: history.Failed, Note: err.Error()}, nil
	case err != nil:
		return history.Response{Outcome: history.Unknown, Note: err.Error()}, nil
	case got.problem.Type == "urn:klatch:error:outcome-unknown":
		return history.Response{Outcome: history.Unknown, Note: got.problem.Type}, nil
	case got.status == http.StatusServiceUnavailable:
		return history.Response{Outcome: history.Failed, Note: got.problem.Type}, nil
	case got.problem.Type == "urn:klatch:error:session-gone":
		return history.Response{Outcome: history.Absent}, nil
	case got.status == http.StatusPreconditionFailed && o.Kind == history.CAS:
		version, err := proto.ParseVersion(got.problem.CurrentVersion)
		return history.Response{Outcome: history.Conflict, Version: version}, err
	case got.status == http.StatusNoContent && o.Kind == history.Delete:
		return history.Response{Outcome: history.OK, Unconfirmed: got.unconfirmed}, nil
	case got.status == http.StatusOK || got.status == http.StatusCreated:
		version, err := proto.ParseVersion(got.session.Version)
		return history.Response{
				Outcome: history.OK, Version: version, Value: strings.Trim(got.attribute("value"), `"`),
			},
			err
	default:
		return history.Response{Outcome: history.Unknown}, fmt.Errorf("unexpected response %+v", got)
	}
}

// agreeWithin is the deadline for convergence after the last fault. It is below the near cache's maximum age, so the
// test fails if stale entries merely age out.
const agreeWithin = 15 * time.Second

// check waits for all nodes to converge on the store's state at every consistency level, and then verifies the recorded
// history against klatch's guarantees.
func (tr *traffic) check() {
	tr.t.Helper()
	final := tr.waitAgreement()
	h := tr.recorder.History()
	err := history.Check(h,
		history.Linearizable{},
		history.ReadYourWrites{}, history.MonotonicReads{}, history.TokenHonoured{}, history.MutualExclusion{},
		history.NoResurrection{Grace: stalenessBound},
		history.BoundedStaleness{Bound: stalenessBound},
		history.NothingLost{Final: final},
	)
	if err != nil {
		tr.t.Error(err)
	}
	tr.report(h)
}

// waitAgreement waits for all nodes to converge on each session and returns the final states by key.
func (tr *traffic) waitAgreement() map[string]history.Final {
	tr.t.Helper()
	final := map[string]history.Final{}
	nodes := tr.network.nodes
	c := tr.client("check", nodes...)
	deadline := time.Now().Add(agreeWithin)
	for _, key := range slices.Concat(tr.living, tr.locked, tr.dead) {
		truth := c.read(nodes[0], key, history.Latest)
		for truth.status == http.StatusServiceUnavailable && time.Now().Before(deadline) {
			time.Sleep(20 * time.Millisecond)
			truth = c.read(nodes[0], key, history.Latest)
		}
		for _, n := range nodes {
			for _, level := range []string{history.Local, history.Session, history.Latest} {
				got := c.read(n, key, level)
				for ; got.status != truth.status ||
					got.session.Version != truth.session.Version; got = c.read(n, key, level) {
					if time.Now().After(deadline) {
						tr.t.Fatalf("%s at %s: status %d, version %s; the store has %d, %s",
							n.name, level, got.status, got.session.Version, truth.status, truth.session.Version)
					}
					time.Sleep(20 * time.Millisecond)
				}
			}
		}
		final[key] = finalOf(truth)
	}
	tr.finalDocuments(final, deadline)
	return final
}

// finalOf converts the session in a response for the history checker.
func finalOf(a reply) history.Final {
	if a.status != http.StatusOK {
		return history.Final{}
	}
	var attributes map[string]json.RawMessage
	_ = json.Unmarshal(a.session.Attributes, &attributes) // the API always returns valid JSON
	version, _ := proto.ParseVersion(a.session.Version)   // already parsed by outcome
	f := history.Final{Found: true, Version: version, Value: strings.Trim(a.attribute("value"), `"`)}
	f.Counter, _ = strconv.ParseInt(string(attributes["count"]), 10, 64) // 0 if the attribute is missing
	for name := range attributes {
		if name != "value" && name != "count" {
			f.Elements = append(f.Elements, name)
		}
	}
	return f
}

// report logs the outcome counts and the staleness of reads.
func (tr *traffic) report(h history.History) {
	tr.t.Helper()
	outcomes := map[history.Outcome]int{}
	for _, o := range h {
		outcomes[o.Outcome]++
	}
	tr.t.Logf("%d operations on %d sessions checked: %v", len(h), len(tr.ids), outcomes)
	for _, level := range []string{history.Local, history.Session} {
		if lags := history.Staleness(h, level); len(lags) > 0 {
			tr.t.Logf("%d reads at %s: staleness p50 %s, p99 %s, max %s",
				len(lags), level, lags[len(lags)/2].Round(time.Microsecond),
				lags[len(lags)*99/100].Round(time.Microsecond), lags[len(lags)-1].Round(time.Microsecond))
		}
	}
}

// failures returns how many requests failed or had an unknown outcome.
func (tr *traffic) failures() (failed int) {
	for _, o := range tr.recorder.History() {
		if o.Outcome == history.Failed || o.Outcome == history.Unknown {
			failed++
		}
	}
	return failed
}
