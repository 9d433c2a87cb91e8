package coherence

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/record"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
)

// Options configure a [Checker]. Records and Peers are required.
type Options struct {
	Records *record.Engine
	Peers   cluster.Peers
	// Rate is the number of cache entries per second sampled by background checks, which use the default plan. Zero
	// disables them.
	Rate int

	Logger *zap.Logger      // default: nothing is logged
	Now    func() time.Time // default time.Now
}

// Checker runs checks on this node and coordinates cluster-wide ones. It is safe for concurrent use.
type Checker struct {
	opts Options

	ctx   context.Context // canceled by Close
	end   context.CancelFunc
	tasks task.Group

	mu     sync.Mutex // guards the fields below
	checks map[string]*running
	counts map[time.Duration]Look // see Stats
}

// running is a local check. It is retained after completion so that its result can be fetched.
type running struct {
	result Result
	ended  time.Time
}

const (
	// maxRunning limits concurrent checks. Results are retained for keptFor.
	maxRunning = 4
	keptFor    = 10 * time.Minute
	// callTimeout bounds an RPC to all nodes.
	callTimeout = 3 * time.Second
	// continuously is the interval between background checks. A shorter one would be too expensive, since sampling
	// visits every key.
	continuously = 10 * time.Second
)

// New returns a Checker and, if Options.Rate is set, starts the background checks. The caller must close it.
func New(opts Options) *Checker {
	opts.Logger = cmp.Or(opts.Logger, zap.NewNop())
	if opts.Now == nil {
		opts.Now = time.Now
	}
	c := &Checker{opts: opts, checks: map[string]*running{}, counts: map[time.Duration]Look{}}
	c.ctx, c.end = context.WithCancel(context.Background())
	if opts.Rate > 0 {
		c.tasks.Go(c.runAlways)
	}
	return c
}

// Close cancels all local checks.
func (c *Checker) Close() {
	c.end()
	c.tasks.Close()
}

// runAlways runs the background checks.
func (c *Checker) runAlways() {
	plan := Plan{Samples: c.opts.Rate * int(continuously/time.Second), After: defaultAfter}
	for clock.Sleep(c.ctx, continuously) == nil {
		c.tasks.Go(func() {
			c.check(c.ctx, plan, func(r Result) {
				if r.Error != "" && c.ctx.Err() == nil {
					c.opts.Logger.Info("coherence check aborted", zap.String("error", r.Error))
				}
			})
		})
	}
}

// Stats returns this node's inspection totals, keyed by offset from the start of the check.
func (c *Checker) Stats() map[time.Duration]Look {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.counts)
}

func (c *Checker) count(l Look) {
	c.mu.Lock()
	defer c.mu.Unlock()
	sum := c.counts[l.After]
	c.counts[l.After] = Look{After: l.After, Served: sum.Served + l.Served, Stale: sum.Stale + l.Stale}
}

// NodeResult is the result of a check on one node of the cluster.
type NodeResult struct {
	Node string `json:"node"`
	Result
}

// Begin starts a check on all live nodes and returns its ID and expected duration. It returns ErrInvalid, or the errors
// of the nodes that cannot run it.
func (c *Checker) Begin(ctx context.Context, plan Plan) (id string, lasts time.Duration, err error) {
	if plan, err = plan.complete(); err != nil {
		return "", 0, err
	}
	id = rand.Text()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	for _, r := range cluster.CallAll(ctx, c.opts.Peers, beginMethod, order{id, plan}) {
		err = errors.Join(err, r.Err)
	}
	return id, plan.lasts(), err
}

// Results returns the results of a check so far, one for each live node.
func (c *Checker) Results(ctx context.Context, id string) []NodeResult {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var results []NodeResult
	for _, r := range cluster.CallAll(ctx, c.opts.Peers, resultMethod, id) {
		n := NodeResult{Node: r.Member, Result: r.Value}
		if r.Err != nil {
			n.Result = Result{Done: true, Error: r.Err.Error()}
		}
		results = append(results, n)
	}
	return results
}

var (
	beginMethod  = cluster.Method[order, struct{}]{Name: "coherence.begin"}
	resultMethod = cluster.Method[string, Result]{Name: "coherence.result"} // takes the ID of a check
)

// order is the request to start a check.
type order struct {
	ID   string `json:"id"`
	Plan Plan   `json:"plan"`
}

// Register adds the RPC handlers of c to mux.
func (c *Checker) Register(mux *cluster.Mux) {
	cluster.Handle(mux, beginMethod, func(_ context.Context, o order) (struct{}, error) {
		return struct{}{}, c.begin(o)
	})
	cluster.Handle(mux, resultMethod, c.result)
}

// begin starts a check on this node.
func (c *Checker) begin(o order) error {
	plan, err := o.Plan.complete()
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.prune()
	active := 0
	for _, other := range c.checks {
		if !other.result.Done {
			active++
		}
	}
	if active >= maxRunning {
		return ErrBusy
	}
	r := &running{}
	c.checks[o.ID] = r
	if !c.tasks.Go(func() { c.check(c.ctx, plan, func(result Result) { c.note(r, result) }) }) {
		return fmt.Errorf("%w: the node is leaving", ErrBusy)
	}
	return nil
}

func (c *Checker) note(r *running, result Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r.result = result
	if result.Done {
		r.ended = c.opts.Now()
	}
}

// prune drops expired results. The caller must hold c.mu.
func (c *Checker) prune() {
	maps.DeleteFunc(c.checks, func(_ string, r *running) bool {
		return r.result.Done && c.opts.Now().Sub(r.ended) > keptFor
	})
}

func (c *Checker) result(_ context.Context, id string) (Result, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	r, ok := c.checks[id]
	if !ok {
		return Result{}, ErrUnknown
	}
	return r.result, nil
}
