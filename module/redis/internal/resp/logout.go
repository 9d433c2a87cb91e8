package resp

import (
	"context"
	"slices"

	"klatch/internal/storage/monitor"
)

// logsOut reports whether a request may end a session: it deletes a protected key, or all keys.
func (c *connection) logsOut(r request) bool {
	switch r.name {
	case "del", "unlink", "getdel":
		return slices.ContainsFunc(r.args, func(key []byte) bool { return c.values.Protected(c.database, key) })
	}
	return r.flushes()
}

// contextFor returns the context in which to execute requests together. No other traffic can shed a logout.
func (c *connection) contextFor(requests ...request) context.Context {
	if slices.ContainsFunc(requests, c.logsOut) {
		return monitor.WithLane(c.ctx, monitor.LogoutLane)
	}
	return c.ctx
}
