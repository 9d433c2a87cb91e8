package resp

import (
	"errors"
	"time"

	"klatch/internal/tenant"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
)

// usage counts a pipeline's commands and enforces the tenant's rate limit. The counters are shared by all of the
// tenant's connections, so they are updated only once per pipeline.
type usage struct {
	values  *keyspace.Manager // identifies the tenant
	counts  *Counts           // nil disables counting
	limiter *tenant.Limiter
	began   time.Time

	admitted, admittedLogouts bool
	commands, failed, limited uint64
	lookups
}

// lookups counts the keys that read commands have looked up. A unit of work that runs again first restores it.
type lookups struct{ hits, misses uint64 }

// lookedUp counts a key that a read command has looked up.
func (u *usage) lookedUp(v *keyspace.Value) {
	if v != nil {
		u.hits++
	} else {
		u.misses++
	}
}

// countCommand counts the command that is about to be handled.
func (c *connection) countCommand() {
	u := &c.usage
	if u.values != c.values { // first command of a pipeline, or first after AUTH
		u.flush()
		c.chargeTenant()
		u.values = c.values
		if c.values != nil && c.server.Tenant != nil {
			u.counts, u.limiter = c.server.Tenant(c.values.Space())
			u.began = time.Now()
		}
	}
	u.commands++
}

// admit reports whether the tenant's rate limit allows another command. A pipeline is admitted or rejected as a whole,
// based on its first command. Otherwise an INCR could lose its EXPIRE, and a transaction longer than the burst could
// never run.
func (u *usage) admit() bool {
	switch {
	case u.admitted:
		u.limiter.Charge()
	case u.limited == 0 && u.limiter.Allow():
		u.admitted = true
	default:
		u.limited++
	}
	return u.admitted
}

// admitLogout is like admit, with the limit for logouts. A logout also runs in a pipeline that has been rejected,
// because many clients put the commands of unrelated requests into one. Only a limit that has admitted the pipeline is
// charged, or its deficit could grow without bound.
func (u *usage) admitLogout() bool {
	switch logouts := u.limiter.Logouts(); {
	case u.admittedLogouts:
		logouts.Charge()
	case logouts.Allow():
		u.admittedLogouts = true
	case u.admitted:
		u.limiter.Charge()
	default:
		u.limited++
		return false
	}
	return true
}

// flush adds the pipeline's counts to the tenant's counters.
func (u *usage) flush() {
	if u.counts != nil {
		failed := min(u.failed, u.commands-u.limited) // one EXEC can produce several errors
		u.counts.Latency.ObserveN(time.Since(u.began), u.commands)
		u.counts.OK.Add(u.commands - u.limited - failed)
		if u.hits > 0 {
			u.counts.Hits.Add(u.hits)
		}
		if u.misses > 0 {
			u.counts.Misses.Add(u.misses)
		}
		if failed+u.limited > 0 {
			u.counts.Failed.Add(failed)
			u.counts.Limited.Add(u.limited)
		}
	}
	*u = usage{}
}

// writeError writes an error reply. The command counts as failed unless the client was at fault.
func (c *connection) writeError(err error) {
	if _, own := errors.AsType[errorReply](err); !own && !isTooLarge(err) {
		c.usage.failed++
	}
	c.out.failure(replyOf(c.server.BlameCPU(err)))
}

func isTooLarge(err error) bool {
	return errors.Is(err, store.ErrTooLarge) || errors.Is(err, keyspace.ErrTooLarge)
}
