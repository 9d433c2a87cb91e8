package session

import (
	"context"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// expireWithin limits how long expire may take for one session.
const expireWithin = 5 * time.Second

// watch sets a timer for the deadline of a session that this node has written. When the session expires, the node sends the event
// to clients that follow the session, even if no request reads the session any more.
func (m *Manager) watch(r *revision) {
	if deadline, ok := r.deadline(); ok {
		m.deadlines.Set(r.key, m.records.Now(), deadline, m.expire)
	}
	if r.record.Successor != nil { // the session goes on under another id
		m.deadlines.Yield(r.key)
	}
}

// expire deletes the session if its deadline has passed. If the session was used since, it sets the timer again.
func (m *Manager) expire(key proto.Key) {
	m.background(expireWithin, func(ctx context.Context) {
		copy, err := m.get(ctx, key, record.Want{Level: record.Session, Arrived: m.records.Now()})
		if err == nil && copy.Value.record.Writer == m.records.Writer { // otherwise the node that wrote it last has the timer
			m.watch(copy.Value)
		}
	})
}
