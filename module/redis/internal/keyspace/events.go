package keyspace

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/proto"
)

// The node whose write commits publishes the keyspace event, so there is one in the cluster. For an expiry, that write
// is whichever replaces the expired record first.

// Events is a value of Redis's setting notify-keyspace-events. Bit i stands for eventLetters[i].
type Events uint16

// eventLetters is part of the record format. Only K, E, g, $ and x have an effect.
const eventLetters = "g$lshzxetdnKEm"

const (
	genericEvents   Events = 1 << 0
	stringEvents    Events = 1 << 1
	expiredEvents   Events = 1 << 6
	allEvents       Events = 1<<10 - 1 // the letter A
	keyspaceChannel Events = 1 << 11
	keyeventChannel Events = 1 << 12
)

// ParseEvents is the inverse of [Events.String]. ok is false if text has an unknown letter.
func ParseEvents(text string) (e Events, ok bool) {
	for _, letter := range text {
		if i := strings.IndexRune(eventLetters, letter); i >= 0 {
			e |= 1 << i
		} else if letter == 'A' {
			e |= allEvents
		} else {
			return 0, false
		}
	}
	return e, true
}

// String returns the setting as Redis shows it.
func (e Events) String() string {
	var text []byte
	if e&allEvents == allEvents {
		text = append(text, 'A')
		e &^= allEvents
	}
	for i := range eventLetters {
		if e&(1<<i) != 0 {
			text = append(text, eventLetters[i])
		}
	}
	return string(text)
}

// has reports whether the events of a class are published.
func (e Events) has(class Events) bool {
	return e&class != 0 && e&(keyspaceChannel|keyeventChannel) != 0
}

// Events returns the tenant's setting.
func (m *Manager) Events(ctx context.Context) (Events, error) {
	h, err := m.header(ctx, m.records.Now(), 0)
	return h.events, err
}

// SetEvents changes the tenant's setting on all nodes, and stores it.
func (m *Manager) SetEvents(ctx context.Context, events Events) error {
	return m.Do(ctx, func(u *Txn) error {
		u.Writing(true)
		for database := range MaxDatabases {
			if err := u.changeHeader(database, func(h *header) { h.events = events }); err != nil {
				return err
			}
		}
		return nil
	})
}

// header is a database's record in flushDatabase. Every command reads it, so the setting for events costs nothing
// there.
type header struct {
	flushed  proto.Version
	events   Events
	flushing bool // see Manager.Flush
}

// headerOf decodes a record of flushDatabase, which may be nil.
func headerOf(v *Value) (h header) {
	if v == nil || v.Type == 0 {
		return h
	}
	h.flushed = flushVersion(v)
	if len(v.Members[0]) >= 10 {
		h.events = Events(binary.BigEndian.Uint16(v.Members[0][8:]))
	}
	h.flushing = len(v.Members[0]) > 10 && v.Members[0][10] == 1
	return h
}

func (u *Txn) changeHeader(database int, change func(*header)) error {
	name := fmt.Append(nil, database)
	old, err := u.Get(flushDatabase, name)
	h := headerOf(old)
	change(&h)
	if err != nil || h == headerOf(old) {
		return err
	}
	encoded := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(nil, uint64(h.flushed)), uint16(h.events))
	if h.flushing {
		encoded = append(encoded, 1)
	}
	return u.Set(flushDatabase, name, &Value{Type: StringValue, Members: [][]byte{encoded}})
}

// publish sends an event to the channels that the setting selects.
func (m *Manager) publish(events Events, event string, key txnKey) {
	if events&keyspaceChannel != 0 {
		m.opts.Publish(m.opts.Tenant, fmt.Sprintf("__keyspace@%d__:%s", key.database, key.name), event)
	}
	if events&keyeventChannel != 0 {
		m.opts.Publish(m.opts.Tenant, fmt.Sprintf("__keyevent@%d__:%s", key.database, event), key.name)
	}
}

func (u *Txn) publishAfterCommit(event string, v *usedValue) {
	u.AfterCommit(0, func() { u.manager.publish(v.events, event, v.txnKey) })
}

// NotifySet publishes the event "set" for a key that the transaction has just written, after the commit.
func (u *Txn) NotifySet(database int, name []byte) {
	if !u.events.has(stringEvents) {
		return
	}
	if v := u.used[txnKey{database, string(name)}]; v != nil && v.now != nil && v.events.has(stringEvents) {
		u.publishAfterCommit("set", v)
	}
}

// noteDelete is called before the value of v is deleted.
func (u *Txn) noteDelete(v *usedValue) {
	v.deleted = true
	if v.now != nil && v.events.has(genericEvents) {
		u.deleted = append(u.deleted, v)
	}
}

// EndCommand publishes the event "del", after the commit, for the keys that the command has deleted and not set again.
// It publishes none if the command has moved them.
func (u *Txn) EndCommand(moved bool) {
	if len(u.deleted) == 0 {
		return
	}
	done := map[*usedValue]bool{}
	for _, v := range u.deleted {
		if v.now == nil && !moved && !done[v] {
			done[v] = true
			u.publishAfterCommit("del", v)
		}
	}
	u.deleted = nil
}

// publishExpiries handles the expired values that a committed transaction has replaced, and the deadlines that it has
// written.
func (u *Txn) publishExpiries() {
	if !u.events.has(expiredEvents) {
		return
	}
	for _, v := range u.order {
		if !v.written || !v.events.has(expiredEvents) {
			continue
		}
		if u.replacesExpired(v) {
			u.manager.publish(v.events, "expired", v.txnKey)
		}
		if v.now != nil && !v.now.Expires.IsZero() {
			u.manager.expireAt(v.key, v.now.Expires)
		} else {
			u.manager.expiries.deadlines.Cancel(v.key)
		}
	}
}

// replacesExpired reports whether the commit of v causes the event "expired".
func (u *Txn) replacesExpired(v *usedValue) bool {
	return v.written && !v.inDoubt && v.events.has(expiredEvents) && hasExpired(v.base, u.Now, v.flushed)
}

// hasExpired reports whether e, which may be nil, holds a value that has expired and has not been replaced.
func hasExpired(e *cacheEntry, now time.Time, flushed proto.Version) bool {
	return e != nil && e.Value.record.Type != 0 && !e.Value.record.flushedBy(flushed) && e.Value.Expired(now)
}

// expiries schedules the writes that replace expired values, while their events are on. The writer of a value keeps a
// timer. If it has failed or has too many, a read of the key or the next [Manager.Reclaim] takes over.
type expiries struct {
	deadlines clock.Deadlines[proto.Key]

	mu      sync.Mutex // guards the fields below
	queue   []dueKey
	pending map[proto.Key]bool // the keys in queue
	writers int
}

// dueKey is a key whose deadline has passed, with its tenant's manager.
type dueKey struct {
	manager *Manager
	key     proto.Key
}

// maxPendingExpiries limits the keys that wait for a writer.
const maxPendingExpiries = 1 << 16

// expireTimeout bounds the replacement of one expired value.
const expireTimeout = 10 * time.Second

// noteExpired starts the replacement of a value that a read has found expired.
func (m *Manager) noteExpired(id string, e *cacheEntry, now time.Time, h header) {
	if h.events.has(expiredEvents) && hasExpired(e, now, h.flushed) {
		m.expireAt(m.key(id), now)
	}
}

func (m *Manager) expireAt(key proto.Key, at time.Time) {
	m.expiries.deadlines.Set(key, m.records.Now(), at, m.queueExpiry)
}

// queueExpiry hands a key to a writer, unless it is waiting already or too many are.
func (m *Manager) queueExpiry(key proto.Key) {
	e := m.expiries
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.pending[key] || len(e.queue) >= maxPendingExpiries {
		return
	}
	e.pending[key] = true
	e.queue = append(e.queue, dueKey{m, key})
	if e.writers < reclaimWriters && m.tasks.Go(e.write) {
		e.writers++
	}
}

// write replaces the queued values until there are none.
func (e *expiries) write() {
	e.mu.Lock()
	defer e.mu.Unlock()
	for len(e.queue) > 0 && e.queue[0].manager.life.Err() == nil {
		next := e.queue[0]
		e.queue = e.queue[1:]
		delete(e.pending, next.key)
		e.mu.Unlock()
		next.manager.expire(next.key)
		e.mu.Lock()
	}
	e.queue, e.pending = nil, map[proto.Key]bool{} // a map never shrinks
	e.writers--
}

// expire replaces a value if it has expired, and otherwise waits for its deadline again.
func (m *Manager) expire(key proto.Key) {
	ctx, cancel := context.WithTimeout(m.life, expireTimeout)
	defer cancel()
	database := databaseOf(key.ID)
	now := m.records.Now()
	h, err := m.header(ctx, now, database)
	if err != nil || !h.events.has(expiredEvents) {
		return
	}
	entry, _ := m.read(ctx, key.ID, record.Want{Arrived: now}) // after an error, Reclaim takes over
	if m.checkDeadline(entry, now, h.flushed) != nil {
		m.expireAt(key, now.Add(expireTimeout))
	} else if v := valueOf(entry, now, h.flushed); v != nil && !v.Expires.IsZero() {
		m.expireAt(key, v.Expires)
	} else if hasExpired(entry, now, h.flushed) {
		p := reclaimer{Manager: m}
		named := txnKey{database, entry.Value.record.Name}
		p.replace(ctx, []victim{{key: key, base: entry, expired: true, events: h.events, named: named}})
	}
}
