package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"klatch"
	"klatch/internal/testkit/history"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// chaosClient is a user whose requests go to random nodes.
type chaosClient struct {
	rig      *rig
	name     string
	rand     *rand.Rand
	recorder *history.Recorder
	tokens   map[string]proto.Version // by key, the last version seen
	count    int
	stall    time.Duration // see stallKey
}

// repeat calls step until the deadline, with random pauses.
func (c *chaosClient) repeat(until time.Time, maxPause time.Duration, step func()) {
	for time.Now().Before(until) {
		step()
		time.Sleep(upTo(c.rand, maxPause))
	}
}

func pick[T any](random *rand.Rand, from ...T) T { return from[random.IntN(len(from))] }

func (c *chaosClient) oneIn(n int) bool { return c.rand.IntN(n) == 0 }

func (c *chaosClient) anyNode() *machine { return pick(c.rand, c.rig.nodes...) }

// next returns a value that is unique across clients.
func (c *chaosClient) next() string {
	c.count++
	return fmt.Sprintf("%s-%d", c.name, c.count)
}

// newRead returns a read at the given level.
func (c *chaosClient) newRead(key, level string) history.Operation {
	o := history.Operation{Key: key, Kind: history.Read, Level: level}
	if level == history.Session {
		o.Token = c.tokens[key]
	}
	return o
}

func (c *chaosClient) anyLevel() string {
	return pick(c.rand, history.Local, history.Session, history.Session, history.Latest)
}

// An action carries out an operation of the history.
type action func(context.Context, *process) (history.Response, error)

// perform runs an operation on a node, records the result, and returns it. The operation fails if the node is down, and
// stays pending if the node crashes while it is in flight.
func (c *chaosClient) perform(at *machine, o history.Operation, do action) history.Response {
	return c.performOn(at, at.running(), o, do)
}

// performOn is like perform but targets a specific incarnation.
func (c *chaosClient) performOn(at *machine, p *process, o history.Operation, do action) (response history.Response) {
	o.Client, o.Node = c.name, at.name
	pending := c.recorder.Begin(o)
	timeout := 30 * time.Second
	if c.oneIn(5) {
		timeout = upTo(c.rand, 100*time.Millisecond)
	}
	ctx, cancel := context.WithTimeout(context.WithValue(context.Background(), stallKey{}, c.stall), timeout)
	defer cancel()
	err := p.serve(func() (err error) {
		response, err = do(ctx, p)
		return err
	})
	if errors.Is(err, errCrashed) {
		return history.Response{Outcome: history.Unknown}
	}
	if err != nil {
		response = c.refusal(o, err)
	}
	pending.End(response)
	if response.Outcome == history.OK {
		c.tokens[o.Key] = max(c.tokens[o.Key], response.Version)
	}
	return response
}

// outcomes says what each problem of the HTTP API promises. No other problem may occur.
var outcomes = map[string]history.Outcome{
	"precondition-failed": history.Conflict,
	"session-gone":        history.Absent,
	"outcome-unknown":     history.Unknown,
	"session-locked":      history.Failed,
	"lock-lost":           history.Failed,
	"store-unavailable":   history.Failed,
	"overloaded":          history.Failed,
	"over-quota":          history.Failed,
}

// refusal maps an error to the outcome that the client can infer from it.
func (c *chaosClient) refusal(o history.Operation, err error) history.Response {
	response := history.Response{Outcome: history.Unknown, Note: err.Error()}
	refused, overHTTP := errors.AsType[*apiError](err)
	switch {
	case overHTTP && outcomes[refused.name()] == "":
		c.rig.t.Errorf("found by the client: %s of %s got %v", o.Kind, o.Key, err)
	case overHTTP:
		response.Outcome = outcomes[refused.name()]
		response.Version = parseVersion(refused.CurrentVersion)
	case errors.Is(err, klatch.ErrConflict):
		response.Outcome = history.Conflict
	case errors.Is(err, session.ErrNotFound), errors.Is(err, session.ErrGone):
		response.Outcome = history.Absent
	case errors.Is(err, session.ErrOutcomeUnknown), errors.Is(err, store.ErrAmbiguous):
	case errors.Is(err, session.ErrLocked), errors.Is(err, session.ErrLockLost):
		response.Outcome = history.Failed
	case errors.Is(err, errDown), errors.Is(err, store.ErrUnavailable), o.Kind == history.Read:
		response.Outcome = history.Failed
	}
	return response
}
