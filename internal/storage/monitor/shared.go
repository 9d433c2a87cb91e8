package monitor

import (
	"slices"
	"time"

	"klatch/store"
)

// An outage counts as shared only after this time, so that clients' retries still hide a quick restart of a database,
// or an election in the embedded store.
const (
	minOutage         = 2 * time.Second
	minEmbeddedOutage = 5 * time.Second
)

// InSharedOutage reports whether a circuit breaker has been open for a few seconds, and every live peer has reported
// an open one in that time. It needs [Store.Compare].
//
// The timeouts of a node that is short of CPU time prove no outage.
func (s *Store) InSharedOutage() bool { return s.trial.shared.Load() && !s.starved() }

// outage is a period in which a circuit breaker of this node is open.
type outage struct {
	began   time.Time
	failing map[string]bool // by peer; Report.Failing of its latest report
}

// isShared updates c.outage from the peers' reports, and reports whether the outage is shared.
func (c *comparison) isShared(now time.Time, failing bool, peers []string) bool {
	if !failing {
		c.outage = nil
		return false
	}
	if c.outage == nil {
		c.outage = &outage{began: now, failing: map[string]bool{}}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, report := range c.reports {
		c.outage.failing[name] = report.Failing
	}
	minimum := minOutage
	if _, embedded := c.opts.Store.(store.Peered); embedded {
		minimum = minEmbeddedOutage
	}
	mayServe := func(peer string) bool { return !c.outage.failing[peer] }
	return now.Sub(c.outage.began) >= minimum && !slices.ContainsFunc(peers, mayServe)
}
