package proto

import (
	"strings"
	"time"
)

// Notification is one piece of news for the other nodes, such as [Invalidate]. A node applies each item when it arrives. Items may
// arrive twice and in any order, and the result is the same.
type Notification interface {
	// Urgent reports whether a client on another node may be waiting for this item. An urgent item is sent at once. Other
	// items may wait a few milliseconds, so that several items share a datagram.
	Urgent() bool

	kind() (number, fields int)     // the number of the type in the encoded form, and how many fields encode writes
	encode(e *encoder)              // writes the fields
	decode(d *decoder) Notification // reads the fields in the same order and returns a new item; it does not use the receiver
}

// Items returns an empty item of every type. Tests use it to cover all types.
func Notifications() []Notification {
	return []Notification{
		Invalidate{}, Touched{}, Purge{}, LeaseFreed{}, Waiting{}, Event{}, EventCursor{}, TenantChanged{},
	}
}

var notificationTypes = Notifications()

// EncodeNotification returns the msgpack form of one item, ready for [PackBatch].
func EncodeNotification(item Notification) []byte {
	e := newEncoder()
	number, fields := item.kind()
	e.array(1 + fields)
	e.uint(uint64(number))
	item.encode(e)
	return e.finish()
}

// decodeNotification reads one item. If this release does not know the type, it skips the item and reports false.
func decodeNotification(d *decoder) (Notification, bool) {
	elements := d.array(1)
	received := d.uint()
	for _, t := range notificationTypes {
		if number, fields := t.kind(); uint64(number) == received {
			item := t.decode(d)
			d.skipNewer(elements, 1+fields)
			return item, true
		}
	}
	d.trailing(elements - 1)
	return nil, false
}

// Invalidate says that the record with this Key now has this Version or a higher one. If Dead is true, the record is
// deleted for ever.
type Invalidate struct {
	Key     Key
	Version Version
	Dead    bool
}

// Urgent implements [Notification].
func (i Invalidate) Urgent() bool { return i.Dead }

func (Invalidate) kind() (number, fields int) { return 1, 3 }

func (i Invalidate) encode(e *encoder) {
	e.key(i.Key)
	e.version(i.Version)
	e.bool(i.Dead)
}

func (Invalidate) decode(d *decoder) Notification {
	return Invalidate{Key: d.key(), Version: d.version(), Dead: d.bool()}
}

// Touched says that the session with this Key was used, and that the store has the new time of the last access. The
// session's content has not changed.
type Touched struct{ Key Key }

// Urgent implements [Notification].
func (Touched) Urgent() bool { return false }

func (Touched) kind() (number, fields int)     { return 2, 1 }
func (t Touched) encode(e *encoder)            { e.key(t.Key) }
func (Touched) decode(d *decoder) Notification { return Touched{Key: d.key()} }

// Purge announces a purge. An object of Tenant with this Scope, such as a tag, is invalid if its fetch began in a purge
// epoch lower than Epoch.
type Purge struct {
	Tenant string
	Scope  string
	Epoch  uint64
}

// Urgent implements [Notification].
func (Purge) Urgent() bool { return true }

func (Purge) kind() (number, fields int) { return 3, 3 }

func (s Purge) encode(e *encoder) {
	e.string(s.Tenant)
	e.string(s.Scope)
	e.uint(s.Epoch)
}

func (Purge) decode(d *decoder) Notification {
	return Purge{Tenant: d.string(), Scope: d.string(), Epoch: d.uint()}
}

// LeaseFreed says that a node has released the lease on the session with this Key. Version is the version of the session's
// content.
type LeaseFreed struct {
	Key     Key
	Version Version
	Heir    uint64 // the boot of the node that has the lease now; 0 if the lease is free
	Awaited bool   // a client on another node is waiting for the lease
}

// Urgent implements [Notification].
func (l LeaseFreed) Urgent() bool { return l.Awaited }

func (LeaseFreed) kind() (number, fields int) { return 4, 4 }

func (l LeaseFreed) encode(e *encoder) {
	e.key(l.Key)
	e.version(l.Version)
	e.uint(l.Heir)
	e.bool(l.Awaited)
}

func (LeaseFreed) decode(d *decoder) Notification {
	return LeaseFreed{Key: d.key(), Version: d.version(), Heir: d.uint(), Awaited: d.bool()}
}

// Waiting says that requests on the sending node wait for the lease on the session with this Key. Holder is the node that
// has the lease.
type Waiting struct {
	Key    Key
	Holder string
}

// Urgent implements [Notification].
func (Waiting) Urgent() bool { return true }

func (Waiting) kind() (number, fields int) { return 5, 2 }

func (w Waiting) encode(e *encoder) {
	e.key(w.Key)
	e.string(w.Holder)
}

func (Waiting) decode(d *decoder) Notification { return Waiting{Key: d.key(), Holder: d.string()} }

// Event says what happened to a session, to a document, or to data in the database behind the caching proxy. Near caches
// treat an Event as an [Invalidate]. Clients receive the Event if they follow the record, its User or one of its URLs.
type Event struct {
	// Number is the number of this event. Each boot of a node numbers its own events, without gaps.
	Number uint64
	Key    Key
	Cause  Cause
	// Version is the version of the record's last change. Previous is the version of the change before it. Clients use both
	// to order events from different nodes. For a session that has ended, Version is 0. For a deleted document it is not 0,
	// because a new document may get the same id.
	Version, Previous Version
	User              string // the user that the session belongs to; empty if there is none
	// URLs are the paths of the responses that contain the changed data. The caching proxies have already dropped these
	// responses.
	URLs []string
}

// Urgent implements [Notification].
func (e Event) Urgent() bool { return e.Dead() || e.Key.Kind == KindOrigin }

func (Event) kind() (number, fields int) { return 6, 7 }

func (e Event) encode(to *encoder) {
	to.uint(e.Number)
	to.key(e.Key)
	to.uint(uint64(e.Cause))
	to.version(e.Version)
	to.version(e.Previous)
	to.string(e.User)
	to.strings(e.URLs)
}

func (Event) decode(d *decoder) Notification {
	return Event{
		Number: d.uint(), Key: d.key(), Cause: Cause(min(d.uint(), 255)),
		Version: d.version(), Previous: d.version(), User: d.string(), URLs: d.strings(),
	}
}

// Dead reports whether the record is deleted for ever.
func (e Event) Dead() bool { return (e.Cause == Destroyed || e.Cause == Expired) && e.Version == 0 }

// OfFeed reports whether the event comes from the change feed of the database behind the caching proxy. Each of these
// events has a higher version than the one before. So one version is enough to say which of them a client has seen.
func (e Event) OfFeed() bool { return e.Key.Kind == KindOrigin && !strings.HasPrefix(e.Key.ID, "#") }

// Invalidate returns the same change as an [Invalidate] for near caches.
func (e Event) Invalidate() Invalidate {
	return Invalidate{Key: e.Key, Version: e.Version, Dead: e.Dead()}
}

// Cause is the reason for an [Event].
type Cause uint8

// The causes.
const (
	Created   Cause = 1
	Changed   Cause = 2
	Destroyed Cause = 3
	Expired   Cause = 4
	Rotated   Cause = 5 // the session has a new id; the old id still works for a short time
)

var causeNames = map[Cause]string{
	Created: "created", Changed: "changed", Destroyed: "destroyed", Expired: "expired", Rotated: "rotated",
}

// String returns the name of the cause that clients see.
func (c Cause) String() string { return nameOf(causeNames, c, "cause") }

// EventCursor says how many events a boot of a node has published, as far as the sender knows. A node that has just joined
// needs this number to notice if it misses a later event of this boot.
type EventCursor struct {
	Incarnation uint64
	Number      uint64
	LastSeen    time.Time // when the sender last heard from this boot; receivers forget a boot that has been silent for long
}

// Urgent implements [Notification].
func (EventCursor) Urgent() bool { return true }

func (EventCursor) kind() (number, fields int) { return 7, 3 }

func (c EventCursor) encode(e *encoder) {
	e.uint(c.Incarnation)
	e.uint(c.Number)
	e.time(c.LastSeen)
}

func (EventCursor) decode(d *decoder) Notification {
	return EventCursor{Incarnation: d.uint(), Number: d.uint(), LastSeen: d.time()}
}

// TenantChanged says that a tenant was created, changed or removed. The [TenantLog] now has this Version or a higher one.
type TenantChanged struct {
	Name    string
	Version Version
	Removed bool
}

// Urgent implements [Notification].
func (TenantChanged) Urgent() bool { return true }

func (TenantChanged) kind() (number, fields int) { return 8, 3 }

func (t TenantChanged) encode(e *encoder) {
	e.string(t.Name)
	e.version(t.Version)
	e.bool(t.Removed)
}

func (TenantChanged) decode(d *decoder) Notification {
	return TenantChanged{Name: d.string(), Version: d.version(), Removed: d.bool()}
}
