package coherence

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/sys/clock"
	"klatch/proto"
)

// Plan says how many copies a check looks at, and when.
type Plan struct {
	Samples int             `json:"samples"` // copies on each node
	After   []time.Duration `json:"after"`   // when to look at the copies: times since the start of the check, ascending
	// UntilFresh ends the check of a node after a look that finds no stale copy. It is set if After is left to its default. Background
	// checks always look at all times.
	UntilFresh bool `json:"until_fresh,omitempty"`
}

// The defaults of a plan.
const defaultSamples = 1000

// The last look must come within the maximum age of a copy (near.max-age, by default a minute). Later there are no copies from
// before the check.
var defaultAfter = []time.Duration{time.Second, 10 * time.Second, 50 * time.Second}

// The bounds of a plan.
const (
	maxSamples = 100_000
	maxLooks   = 8
	minAfter   = time.Millisecond
	maxAfter   = 10 * time.Minute
)

// complete fills in the defaults. It returns ErrInvalid if a value is out of bounds.
func (p Plan) complete() (Plan, error) {
	p.Samples = cmp.Or(p.Samples, defaultSamples)
	if len(p.After) == 0 {
		p.After, p.UntilFresh = defaultAfter, true
	}
	p.After = slices.Clone(p.After)
	slices.Sort(p.After)
	switch {
	case p.Samples < 1 || p.Samples > maxSamples:
		return p, fmt.Errorf("%w: %d samples: use 1 to %d", ErrInvalid, p.Samples, maxSamples)
	case len(p.After) > maxLooks:
		return p, fmt.Errorf("%w: %d times to look: use at most %d", ErrInvalid, len(p.After), maxLooks)
	case p.After[0] < minAfter || p.After[len(p.After)-1] > maxAfter:
		return p, fmt.Errorf("%w: times to look: use %s to %s", ErrInvalid, minAfter, maxAfter)
	}
	return p, nil
}

// lasts returns how long a check takes at most, without the time for reading the store.
func (p Plan) lasts() time.Duration { return p.After[len(p.After)-1] }

// Look is the result of one look at the copies, some time after the start of the check.
type Look struct {
	After  time.Duration `json:"after"`
	Served int           `json:"served"` // copies that the node would serve from memory
	Stale  int           `json:"stale"`  // copies older than the record that the store had at the start of the check
}

// Result is the result of a check on one node.
type Result struct {
	Sampled int    `json:"sampled"` // copies that the check compares with the store
	Looks   []Look `json:"looks"`   // the results of all looks so far
	Done    bool   `json:"done"`
	Error   string `json:"error,omitempty"` // why the check ended early
}

// stored is what the store had for a sampled key at the start of the check.
type stored struct {
	key     proto.Key
	content proto.Version
	deleted bool
}

// check runs one check, and calls report after each look.
func (c *Checker) check(ctx context.Context, plan Plan, report func(Result)) {
	sample, err := c.baseline(ctx, plan.Samples)
	began := c.opts.Now()
	r := Result{Sampled: len(sample)}
	for _, after := range plan.After {
		if err != nil {
			break
		}
		if err = clock.Sleep(ctx, after-c.opts.Now().Sub(began)); err == nil {
			look := c.look(ctx, sample, after)
			r.Looks = append(slices.Clone(r.Looks), look)
			report(r)
			if plan.UntilFresh && look.Stale == 0 {
				break
			}
		}
	}
	r.Done = true
	if err != nil {
		r.Error = err.Error()
	}
	report(r)
}

// baseline samples n cache entries and reads their records from the store.
func (c *Checker) baseline(ctx context.Context, n int) ([]stored, error) {
	var sample []stored
	for _, key := range c.opts.Records.Sample(n) {
		content, deleted, err := c.opts.Records.Stored(ctx, key)
		switch {
		case errors.Is(err, proto.ErrCorrupt), errors.Is(err, proto.ErrSchema):
			continue // no node can serve such a record
		case err != nil:
			return nil, fmt.Errorf("read the store: %w", err)
		}
		sample = append(sample, stored{key, content, deleted})
	}
	return sample, nil
}

// stale reports whether an entry with the content version held is older than the baseline.
func (c *Checker) stale(ctx context.Context, s stored, held proto.Version) bool {
	if held == 0 && s.content != 0 { // a cached absence is correct if the record has been garbage-collected since
		content, _, err := c.opts.Records.Stored(ctx, s.key)
		return err == nil && content != 0
	}
	return s.deleted && held != 0 || held < s.content
}

// look counts the copies that the node would serve now. A copy is stale if the store had a newer record, or no record, at the
// start of the check.
func (c *Checker) look(ctx context.Context, sample []stored, after time.Duration) Look {
	l := Look{After: after}
	for _, s := range sample {
		held, ok := c.opts.Records.Served(s.key)
		if !ok {
			continue
		}
		l.Served++
		if c.stale(ctx, s, held) {
			l.Stale++
			if l.Stale <= maxLogged {
				c.opts.Logger.Warn("a stale copy is served", zap.Stringer("key", s.key), zap.Duration("for at least", after),
					zap.Stringer("copy", held), zap.Stringer("store", s.content))
			}
		}
	}
	c.count(l)
	return l
}

// maxLogged is how many stale copies are logged for each look.
const maxLogged = 5
