package proto

import (
	"math"
	"strings"
	"time"
)

// Notification is an item broadcast to peers, such as [Invalidate]. Notifications are idempotent and commutative, so
// they are applied on arrival despite duplication and reordering.
type Notification interface {
	// Urgent reports whether a client on another node may be waiting for the notification. Urgent ones are sent
	// immediately; others may wait up to 20 ms to share a batch, unless the writer flushes them.
	Urgent() bool

	kind() (number, fields int) // see tagged
	wire(c *Codec) Notification
}

// Notifications returns the zero value of every notification type, for exhaustive tests.
func Notifications() []Notification {
	return []Notification{
		Invalidate{}, Touched{}, Purge{}, LeaseFreed{}, Waiting{}, Event{}, EventCursor{}, TenantChanged{},
		Unsettled{}, NextWriter{}, Logout{},
	}
}

var notificationTypes = Notifications()

// EncodeNotification encodes a notification for [PackBatch].
func EncodeNotification(item Notification) []byte {
	c := newEncoder()
	encodeHeader(c, item)
	item.wire(c)
	return c.finish()
}

// decodeNotification decodes one notification. It skips one of unknown type and returns nil.
func decodeNotification(c *Codec) Notification {
	item, _, unread := decodeTagged(c, notificationTypes)
	c.trailing(unread)
	return item
}

// Invalidate announces that the record at Key has at least this Version or, if Dead is set, is permanently deleted.
type Invalidate struct {
	Key     Key
	Version Version
	Dead    bool
}

// Urgent implements [Notification].
func (i Invalidate) Urgent() bool { return i.Dead }

func (Invalidate) kind() (number, fields int) { return 1, 3 }

func (i Invalidate) wire(c *Codec) Notification {
	c.key(&i.Key)
	c.Version(&i.Version)
	c.Bool(&i.Dead)
	return result[Notification](c, i)
}

// Touched announces that a session's last access time was updated in the store. Its content is unchanged.
type Touched struct {
	Key     Key
	Version Version // of the write
}

// Urgent implements [Notification].
func (Touched) Urgent() bool { return false }

func (Touched) kind() (number, fields int) { return 2, 2 }

func (t Touched) wire(c *Codec) Notification {
	c.key(&t.Key)
	c.Version(&t.Version)
	return result[Notification](c, t)
}

// Purge invalidates the objects of Tenant in Scope, such as a tag, whose fetch began before purge epoch Epoch.
type Purge struct {
	Tenant string
	Scope  string
	Epoch  uint64
}

// Urgent implements [Notification].
func (Purge) Urgent() bool { return true }

func (Purge) kind() (number, fields int) { return 3, 3 }

func (p Purge) wire(c *Codec) Notification {
	c.String(&p.Tenant)
	c.String(&p.Scope)
	c.Uint(&p.Epoch)
	return result[Notification](c, p)
}

// LeaseFreed announces the release of a session's lease. Version is the session's content version.
type LeaseFreed struct {
	Key        Key
	Version    Version
	NextHolder uint64 // incarnation that now holds the lease; 0 if it is free
	Awaited    bool   // a client on another node is waiting for the lease
}

// Urgent implements [Notification].
func (l LeaseFreed) Urgent() bool { return l.Awaited }

func (LeaseFreed) kind() (number, fields int) { return 4, 4 }

func (l LeaseFreed) wire(c *Codec) Notification {
	c.key(&l.Key)
	c.Version(&l.Version)
	c.Uint(&l.NextHolder)
	c.Bool(&l.Awaited)
	return result[Notification](c, l)
}

// Waiting announces that requests on the sending node are waiting for a session's lease, which the node Holder holds.
type Waiting struct {
	Key    Key
	Holder string
}

// Urgent implements [Notification].
func (Waiting) Urgent() bool { return true }

func (Waiting) kind() (number, fields int) { return 5, 2 }

func (w Waiting) wire(c *Codec) Notification {
	c.key(&w.Key)
	c.String(&w.Holder)
	return result[Notification](c, w)
}

// Event describes a change to a session, a document or the proxy's origin database. Near caches treat it as an
// [Invalidate]. It is delivered to clients that subscribe to the record, its User or one of its URLs.
type Event struct {
	// Number is the event's sequence number, consecutive within an incarnation.
	Number uint64
	Key    Key
	Cause  Cause
	// Version and Previous are the versions of this change and the one before, which order events from different nodes.
	// Version is 0 for a destroyed or expired session, but not for a deleted document, whose ID may be reused.
	Version, Previous Version
	User              string // the session's user, if any
	// URLs are the paths of the responses that contain the changed data. The caching proxies have already purged them.
	URLs []string

	Application string // the session's application, if it has one
}

// Urgent implements [Notification].
func (e Event) Urgent() bool { return e.Dead() || e.Key.Kind == KindPage }

func (Event) kind() (number, fields int) { return 6, 8 }

func (e Event) wire(c *Codec) Notification {
	c.Uint(&e.Number)
	c.key(&e.Key)
	Clamped(c, &e.Cause, math.MaxUint8)
	c.Version(&e.Version)
	c.Version(&e.Previous)
	c.String(&e.User)
	c.strings(&e.URLs)
	c.String(&e.Application)
	return result[Notification](c, e)
}

// Dead reports whether the record is permanently deleted.
func (e Event) Dead() bool { return (e.Cause == Destroyed || e.Cause == Expired) && e.Version == 0 }

// OfFeed reports whether the event comes from the origin database's change feed. Feed events have strictly increasing
// versions, so a single version describes a client's position in the feed.
func (e Event) OfFeed() bool { return e.Key.Kind == KindPage && !strings.HasPrefix(e.Key.ID, "#") }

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
	Rotated   Cause = 5 // the session has a new ID; the old one remains valid briefly
)

var causeNames = map[Cause]string{
	Created: "created", Changed: "changed", Destroyed: "destroyed", Expired: "expired", Rotated: "rotated",
}

// String returns the cause's name as shown to clients.
func (c Cause) String() string { return nameOf(causeNames, c, "cause") }

// EventCursor gives the number of events that an incarnation has published, as far as the sender knows. A newly joined
// node uses it as a baseline for detecting missed events.
type EventCursor struct {
	Incarnation uint64
	Number      uint64
	LastSeen    time.Time // last contact with the incarnation; receivers drop long-silent ones
}

// Urgent implements [Notification].
func (EventCursor) Urgent() bool { return true }

func (EventCursor) kind() (number, fields int) { return 7, 3 }

func (e EventCursor) wire(c *Codec) Notification {
	c.Uint(&e.Incarnation)
	c.Uint(&e.Number)
	c.Time(&e.LastSeen)
	return result[Notification](c, e)
}

// TenantChanged announces that a tenant was created, changed or removed. The [TenantLog] now has at least this Version.
type TenantChanged struct {
	Name    string
	Version Version
	Removed bool
}

// Urgent implements [Notification].
func (TenantChanged) Urgent() bool { return true }

func (TenantChanged) kind() (number, fields int) { return 8, 3 }

func (t TenantChanged) wire(c *Codec) Notification {
	c.String(&t.Name)
	c.Version(&t.Version)
	c.Bool(&t.Removed)
	return result[Notification](c, t)
}

// Unsettled announces a write with an unknown outcome, which may still replace any revision of Key below Version. For a
// delete, Version is [MaxVersion].
type Unsettled struct {
	Key     Key
	Version Version
}

// Urgent implements [Notification].
func (Unsettled) Urgent() bool { return false }

func (Unsettled) kind() (number, fields int) { return 9, 2 }

func (u Unsettled) wire(c *Codec) Notification {
	c.key(&u.Key)
	c.Version(&u.Version)
	return result[Notification](c, u)
}

// NextWriter announces the lowest ticket among the sender's requests that want to write the contended record at Key, or
// zero if there is none. Requests with higher tickets wait. It is only a hint, and one that arrives late times out.
type NextWriter struct {
	Key    Key
	Ticket uint64
}

// Urgent implements [Notification].
func (NextWriter) Urgent() bool { return true }

func (NextWriter) kind() (number, fields int) { return 10, 2 }

func (w NextWriter) wire(c *Codec) Notification {
	c.key(&w.Key)
	c.Uint(&w.Ticket)
	return result[Notification](c, w)
}
