package redis

import (
	"errors"
	"time"

	"klatch/internal/keyspace"
	"klatch/internal/tenant"
	"klatch/internal/web/traffic"
	"klatch/store"
)

// usage counts the commands of one pipeline, and applies the rate of their tenant. All connections of a tenant share its counters, so a
// connection adds to them only once for a pipeline.
type usage struct {
	values  *keyspace.Manager // identifies the tenant
	counts  *traffic.Commands // nil: the commands are not counted
	limiter *tenant.Limiter
	began   time.Time

	admitted                  bool
	commands, failed, limited uint64
}

// countCommand counts the command that the connection handles next.
func (c *connection) countCommand() {
	u := &c.usage
	if u.values != c.values { // the first command of a pipeline, or the first after AUTH
		u.flush()
		if u.values = c.values; c.values != nil && c.server.Tenant != nil {
			u.counts, u.limiter = c.server.Tenant(c.values.Space())
			u.began = time.Now()
		}
	}
	u.commands++
}

// admit reports whether the rate of the tenant allows one more command. The first command decides for its whole pipeline. Otherwise an
// INCR could lose its EXPIRE, and a transaction with more commands than the burst could never run.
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

// flush adds the pipeline to the counters of its tenant.
func (u *usage) flush() {
	if u.counts != nil {
		failed := min(u.failed, u.commands-u.limited) // one EXEC can have several errors
		u.counts.Latency.ObserveN(time.Since(u.began), u.commands)
		u.counts.Answered.Add(u.commands - u.limited - failed)
		if failed+u.limited > 0 {
			u.counts.Failed.Add(failed)
			u.counts.Limited.Add(u.limited)
		}
	}
	*u = usage{}
}

// fail answers a command with an error. The command counts as failed, unless the client has caused the error.
func (c *connection) fail(err error) {
	if _, own := errors.AsType[errorReply](err); !own && !isTooLarge(err) {
		c.usage.failed++
	}
	c.out.failure(replyOf(err))
}

func isTooLarge(err error) bool {
	return errors.Is(err, store.ErrTooLarge) || errors.Is(err, keyspace.ErrTooLarge)
}
