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

// Plan specifies how many cache entries a check samples, and when it inspects them.
type Plan struct {
	Samples int             `json:"samples"` // cache entries per node
	After   []time.Duration `json:"after"`   // inspection times, as ascending offsets from the start
	// UntilFresh stops a node's check at the first inspection that finds no stale entry. It is implied by the default
	// After. Background checks always run every inspection.
	UntilFresh bool `json:"until_fresh,omitempty"`
}

// defaultSamples is the default for Plan.Samples.
const defaultSamples = 1000

// The last inspection must precede the revalidation of entries in use, which by default begins at an age of 50 seconds.
var defaultAfter = []time.Duration{time.Second, 10 * time.Second, 40 * time.Second}

// Limits on a Plan.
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
		return p, fmt.Errorf("%w: %d inspection times: use at most %d", ErrInvalid, len(p.After), maxLooks)
	case p.After[0] < minAfter || p.After[len(p.After)-1] > maxAfter:
		return p, fmt.Errorf("%w: inspection time out of range: use %s to %s", ErrInvalid, minAfter, maxAfter)
	}
	return p, nil
}

// lasts returns the maximum duration of a check, excluding store reads.
func (p Plan) lasts() time.Duration { return p.After[len(p.After)-1] }

// Look is the result of one inspection of the sampled cache entries.
type Look struct {
	After  time.Duration `json:"after"`
	Served int           `json:"served"` // entries that the node would serve
	Stale  int           `json:"stale"`  // entries older than the baseline read from the store
}

// Result is the result of a check on one node.
type Result struct {
	Sampled int    `json:"sampled"` // entries compared with the store
	Looks   []Look `json:"looks"`   // the inspections so far
	Done    bool   `json:"done"`
	Error   string `json:"error,omitempty"` // why the check was aborted
}

// stored is a sampled key's state in the store at the start of the check.
type stored struct {
	key     proto.Key
	content proto.Version
	deleted bool
}

// check runs one check and calls report after each inspection.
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

// look counts the sampled entries that the node would serve now. An entry is stale if the store had a newer record, or
// none, at the start of the check.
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
				c.opts.Logger.Warn("serving a stale cache entry",
					zap.Stringer("key", s.key), zap.Duration("stale_for", after),
					zap.Stringer("cached", held), zap.Stringer("stored", s.content))
			}
		}
	}
	c.count(l)
	return l
}

// maxLogged limits the stale entries logged per inspection.
const maxLogged = 5
