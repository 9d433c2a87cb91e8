package sessiondb

import (
	"context"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// expireWithin is the timeout for expiring one session.
const expireWithin = 5 * time.Second

// scheduleExpiry sets a timer for a session written by this node, so that subscribers get the expiry event even if the
// session is never read again.
func (m *Manager) scheduleExpiry(r *revision) {
	if r.End != nil {
		m.deadlines.Yield(r.key)
	} else if deadline, ok := r.deadline(); ok {
		m.deadlines.Set(r.key, m.records.Now(), deadline, m.expire)
	}
}

// expire deletes the session if its deadline has passed, and otherwise rearms the timer.
func (m *Manager) expire(key proto.Key) {
	m.Background(expireWithin, func(ctx context.Context) {
		entry, err := m.read(ctx, key, record.Session)
		if err == nil && entry.Value.Writer == m.records.Writer { // otherwise the last writer owns the timer
			m.scheduleExpiry(entry.Value)
		}
	})
}
