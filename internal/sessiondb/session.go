package sessiondb

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"klatch/proto"
)

// Value is an attribute value: its bytes, and whether they are JSON.
type Value = proto.Attribute

// Bytes returns an opaque value holding p.
func Bytes(p []byte) Value { return Value{Kind: proto.Opaque, Data: p} }

// JSON returns a JSON value. text must be valid and compact, because the HTTP API sends it unchecked.
func JSON(text []byte) Value { return Value{Kind: proto.JSON, Data: text} }

// Session is one request's view of a session. Changes are local to the view until [Manager.Commit] saves them. A
// Session is safe for concurrent use, even during a save.
type Session struct {
	ended atomic.Pointer[storedRevision] // set to base once KeepLatestAlive has found that its ID has ended

	mu   sync.Mutex // guards the fields below; not held during a save, which works on a fork
	late Callbacks  // set after the request's final save, to report late changes
	// remember marks the cookie as persistent. It is stored only in the cookie, not in the session.
	remember bool
	// firstReads backs reads.Names, so that most requests allocate nothing for their reads.
	firstReads [4]string
	state
}

// state is the part of a view that a save works on; see [Session.fork].
type state struct {
	id     string
	secret Secret // empty if the session was loaded by ID
	access access
	origin origin
	hidden bool            // see Hide
	record *proto.Session  // the visible revision; shared and immutable
	base   *storedRevision // the stored revision; nil if never saved
	draft  *Draft          // nil once it is saved
	lease  *Lease          // the request's lease, or nil
	edit

	reads    Reads // only grows until the request takes the lock, so forks can share it
	lastSave Result
}

// timeouts holds the unsaved arguments of SetTimeouts and SetListener. Zero leaves the stored value unchanged.
type timeouts struct {
	idle, absolute time.Duration
	listener       string
}

func view(entry *storedRevision) *Session {
	return &Session{state: state{id: entry.Value.key.ID, access: maySave, record: entry.Value.Session, base: entry}}
}

// rebase makes the view show a revision that includes its changes.
func (s *state) rebase(saved *storedRevision) {
	s.base = saved
	s.record = saved.Value.Session
	s.hidden = false
	s.edit = edit{}
}

// Hide empties the view of a session that has ended, or that the request must not see. The view stands in for the
// session, so that the request fails to save instead of starting a new one.
func (s *Session) Hide() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hidden = true
	s.record = &proto.Session{Nonce: s.record.Nonce, End: &proto.End{}}
}

// Hidden reports whether the view is that of a session that has ended.
func (s *Session) Hidden() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hidden
}

// Late reports whether the request began after its ID had ended; see rules_late.go.
func (s *Session) Late() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.isLate()
}

func (s *state) isLate() bool { return s.hidden && s.access == mayRead }

// fork returns a clone of the view to save, so that other goroutines can keep using s in the meantime.
func (s *Session) fork() *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	forked := &Session{state: s.state}
	forked.changes = maps.Clone(s.changes)
	return forked
}

// join updates s with the result of saving fork. before is the state of fork when the save started. Changes made to s
// during the save are kept and remain unsaved.
func (s *Session) join(fork *Session, before state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	meanwhile := s.changes.beyond(before.changes)
	timeouts, reads := s.timeouts, s.reads
	cleared := s.cleared && !before.cleared
	s.state = fork.state
	s.cleared = s.cleared || cleared
	s.reads = reads
	for name, made := range meanwhile {
		s.addChange(name, made)
	}
	if timeouts != before.timeouts {
		s.timeouts = timeouts
	}
}

// Seal is called after the request's final save. Subsequent changes are reported to late, since they will not be saved.
// Seal reports whether the view already has unsaved changes.
func (s *Session) Seal(late Callbacks) (unsaved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = late
	return s.needsSave()
}

// Pending reports whether the view should be saved.
func (s *Session) Pending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.needsSave()
}

// needsSave reports whether the view has anything to save. New, empty sessions are not saved, or bots would fill the
// store with them.
func (s *Session) needsSave() bool {
	if s.base == nil {
		return s.record.User != "" || s.count() > 0
	}
	return s.hasChanges()
}

// Discard drops the unsaved changes. It returns false if the session was never saved.
func (s *Session) Discard() (stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.edit = edit{}
	return s.base != nil
}

// stored returns the revision that the view is based on, or nil if the session was never saved.
func (s *Session) stored() *storedRevision {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.base
}

// DropLease detaches a released lease from the view.
func (s *Session) DropLease() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lease = nil
}

// modify calls change with s.mu held. If the view is sealed, it also reports the late change.
func (s *Session) modify(change func()) {
	s.mu.Lock()
	change()
	late := s.late
	s.mu.Unlock()
	if late != nil {
		late.LateChange()
	}
}

// ID returns the session ID. It grants no access, so it is safe to use in logs and URLs.
func (s *Session) ID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.id
}

// Format prints the ID for every verb, to keep the secret out of logs.
func (s *Session) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.ID()) }

// Authenticate reports whether the secret presented by the client belongs to this session, and if so stores it in s.
// Token and [Manager.Rotate] need the secret, so call it first on a session loaded by ID.
func (s *Session) Authenticate(presented Secret) bool {
	id := presented.ID()
	s.mu.Lock()
	defer s.mu.Unlock()
	if id != s.id {
		return false
	}
	s.secret = presented
	return true
}

// Version returns the session's version as of the last load or save. It is zero before the first save.
func (s *Session) Version() proto.Version { return s.Token().Version }

// Created returns the session's creation time.
func (s *Session) Created() time.Time { return s.baseRecord().Created }

// LoggedIn returns the time of the last login, or Created if there was none.
func (s *Session) LoggedIn() time.Time { return s.baseRecord().LoggedIn() }

// LastAccess returns when the session was last used. Not every access is stored, so it may lag by up to a tenth of the
// idle timeout.
func (s *Session) LastAccess() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base == nil {
		return s.record.LastAccess
	}
	return time.UnixMilli(s.base.Value.touched.Load())
}

// Idle returns the idle timeout; zero means never.
func (s *Session) Idle() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return effectiveTimeout(s.record.Idle, s.timeouts.idle)
}

// Absolute returns the absolute timeout, counted from LoggedIn; zero means never.
func (s *Session) Absolute() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return effectiveTimeout(s.record.Absolute, s.timeouts.absolute)
}

// SetTimeouts changes the idle and absolute timeouts. Zero leaves a timeout unchanged and Never disables it. Any other
// value must be between one second and 100 years, or SetTimeouts returns ErrInvalid.
func (s *Session) SetTimeouts(idle, absolute time.Duration) error {
	if err := checkTimeouts(idle, absolute); err != nil {
		return err
	}
	s.modify(func() {
		s.timeouts.idle = cmp.Or(idle, s.timeouts.idle)
		s.timeouts.absolute = cmp.Or(absolute, s.timeouts.absolute)
	})
	return nil
}

// User returns the session's user, or "" if it has none.
func (s *Session) User() string { return s.baseRecord().User }

// Application returns the name of the session's application, or "" if it has none.
func (s *Session) Application() string { return s.baseRecord().Application.String() }

// Lease returns the lease that the session had when it was loaded, or nil. It may have expired. Do not modify it.
func (s *Session) Lease() *proto.Lease { return s.baseRecord().Lease }

// Route returns the name of the node that last saved the session.
func (s *Session) Route() string { return s.baseRecord().Route }

// Token returns the cookie's content. It includes the secret only if the session is new or authenticated. Do not send
// the cookie if [Manager.Rotated] returns true, because the client already has a newer one.
func (s *Session) Token() Token {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := s.record
	// If the view has kept its snapshot, base is newer, and the cookie must carry the newer version.
	if s.base != nil && s.base.Value.Changed > newest.Changed && !s.hidden {
		newest = s.base.Value.Session
	}
	return Token{Secret: s.secret, Version: newest.Changed, Route: newest.Route, Remember: s.remember}
}

// Remember sets whether the cookie persists across browser restarts, and reports whether the setting changed.
func (s *Session) Remember(yes bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.remember != yes
	s.remember = yes
	return changed
}

// baseRecord returns the revision that the view is based on, without the unsaved changes.
func (s *Session) baseRecord() *proto.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// Get returns the named attribute and whether it exists. The caller may modify the returned Data.
func (s *Session) Get(name string) (Value, bool) {
	v, ok := s.Peek(name)
	return clone(v), ok
}

// Peek is like Get, but the returned Data is shared and must not be modified.
func (s *Session) Peek(name string) (Value, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peek(name)
}

func (s *state) peek(name string) (Value, bool) {
	v, ok := s.record.Attributes.Get(name)
	if made, changed := s.changes[name]; changed {
		return made.apply(v)
	}
	return v, ok
}

// clone returns a deep copy of v, whose bytes may be shared with other requests.
func clone(v Value) Value {
	v.Data = bytes.Clone(v.Data)
	return v
}

// Set sets an attribute. It copies v.Data.
func (s *Session) Set(name string, v Value) {
	v = clone(v)
	s.change(name, change{value: &v})
}

// Delete removes an attribute, if there is one.
func (s *Session) Delete(name string) { s.change(name, change{kind: deleteValue}) }

// Add adds n to an integer attribute. The commit applies the delta to the latest value, so concurrent additions do
// not conflict, even under [Strict]. A missing or non-integer attribute counts as 0.
func (s *Session) Add(name string, n int64) { s.change(name, change{kind: addNumber, sum: n}) }

// Append appends item, which must be valid JSON, to a JSON array attribute. The commit appends to the latest value, so
// concurrent appends do not conflict, even under [Strict]. A missing or non-array attribute counts as empty.
func (s *Session) Append(name string, item []byte) {
	s.change(name, change{kind: appendItems, items: [][]byte{bytes.Clone(item)}})
}

// change records a change to one attribute.
func (s *Session) change(name string, made change) { s.modify(func() { s.addChange(name, made) }) }

// Replace sets the given attributes and removes all others.
func (s *Session) Replace(attributes map[string]Value) {
	s.modify(func() {
		s.cleared = true
		for name := range s.record.Attributes.Sizes() {
			s.addChange(name, change{kind: deleteValue})
		}
		for name := range s.changes {
			s.addChange(name, change{kind: deleteValue})
		}
		for name, v := range attributes {
			v = clone(v)
			s.addChange(name, change{value: &v})
		}
	})
}

func (s *Session) addChange(name string, made change) {
	if s.changes == nil {
		s.changes = changes{}
	}
	if _, changed := s.changes[name]; s.cleared && !changed {
		s.changes[name] = change{kind: deleteValue} // so that a delta starts from nothing, whatever is stored by then
	}
	if first := s.changes[name]; first.kind == appendItems && made.kind == appendItems {
		// Appending in place keeps a loop of appends linear. Forks share the array, but only read their prefix of it.
		first.items = append(first.items, made.items...)
		s.changes[name] = first
		return
	}
	s.changes.add(changes{name: made})
}

// Len returns the number of attributes.
func (s *Session) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count()
}

func (s *Session) count() int {
	n := s.record.Attributes.Len()
	for name, made := range s.changes {
		had := s.record.Attributes.Has(name)
		switch {
		case made.kind != deleteValue && !had:
			n++
		case made.kind == deleteValue && had:
			n--
		}
	}
	return n
}

// All iterates over a snapshot of the attributes, sorted by name. The caller may modify each value's Data.
func (s *Session) All() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		for name, v := range s.Attributes().All() {
			if !yield(name, clone(v)) {
				return
			}
		}
	}
}

// Attributes returns all attributes with the unsaved changes applied. Unlike [Session.All], it does not copy the
// values, which must not be modified.
func (s *Session) Attributes() proto.Attributes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes.over(s.record.Attributes)
}

// SavedBytes returns the size of the attributes before compression, without the unsaved changes.
func (s *Session) SavedBytes() int { return s.baseRecord().Attributes.ExpandedSize() }

// applyTo sets the record's timeouts and reports whether they changed.
func (t timeouts) applyTo(record *proto.Session) bool {
	idle := effectiveTimeout(record.Idle, t.idle)
	absolute := effectiveTimeout(record.Absolute, t.absolute)
	listener := cmp.Or(t.listener, record.Listener)
	if idle == record.Idle && absolute == record.Absolute && listener == record.Listener {
		return false
	}
	record.Idle, record.Absolute = idle, absolute
	record.Listener = listener
	return true
}

// effectiveTimeout returns the timeout that results from applying the SetTimeouts argument requested to the stored
// value recorded. A zero result means never.
func effectiveTimeout(recorded, requested time.Duration) time.Duration {
	if requested == 0 {
		return recorded
	}
	return max(requested, 0)
}

// Keys returns the names of all attributes, sorted.
func (s *Session) Keys() []string {
	all := s.Attributes()
	names := make([]string, 0, all.Len())
	for name := range all.Sizes() {
		names = append(names, name)
	}
	return names
}
