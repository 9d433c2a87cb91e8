package session

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"maps"
	"sync"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// Value is the content of one attribute: its bytes, and whether they are JSON.
type Value = proto.Attribute

// Bytes returns a value of any bytes.
func Bytes(p []byte) Value { return Value{Kind: proto.Opaque, Data: p} }

// JSON returns a value that holds a JSON text. The text is not checked.
func JSON(text []byte) Value { return Value{Kind: proto.JSON, Data: text} }

// Session is one request's view of a session. Changes stay in the view until [Manager.Commit] saves them. A Session is safe for
// concurrent use, also while it is saved.
type Session struct {
	mu   sync.Mutex // guards the fields below. A save does not hold mu, because it works on a fork
	late *Current   // set after the last save of the request, to report changes that come too late
	// remember says that the cookie outlives the browser. Only the cookie stores it, because it does not concern the session.
	remember bool
	state
}

type state struct {
	id       string
	secret   Secret                   // empty if the session was loaded by its id alone
	given    bool                     // the secret comes from Draft.Secret, so a save must not replace it
	record   *proto.Session           // the revision that the view shows. Other requests use it too, so never modify it
	base     *record.Entry[*revision] // the stored copy of this revision; nil if the session was never saved
	changes  changes
	timeouts timeouts
	lease    *Lease // the lease of the request; nil if it has none

	label    string // the label of a new session; see Draft.Label
	reverted bool   // changes of earlier requests were lost; see Reverted
}

// timeouts are the timeouts that SetTimeouts has set in the view. Zero leaves the stored limit as it is.
type timeouts struct{ idle, absolute time.Duration }

func view(id string, copy *record.Entry[*revision]) *Session {
	return &Session{state: state{id: id, record: copy.Value.record, base: copy}}
}

// fork returns a copy of the view for a save, so that other goroutines can use the view during the save.
func (s *Session) fork() *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	forked := &Session{state: s.state}
	forked.changes = maps.Clone(s.changes)
	return forked
}

// join makes the view show the result of a save. fork is the copy of the view that was saved. before is the state of fork when
// the save began. Changes that other goroutines have made during the save stay in the view, and are not saved yet.
func (s *Session) join(fork *Session, before state) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changes, timeouts := s.changes, s.timeouts
	s.state = fork.state
	if s.changes == nil { // the changes of the fork are saved
		changes = changes.beyond(before.changes)
	}
	s.changes = changes
	if timeouts != before.timeouts {
		s.timeouts = timeouts
	}
}

// loginBeforeSave binds a session that was never saved to its user. It returns false, and does nothing, if the session was saved.
func (s *Session) loginBeforeSave(login Login) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base != nil {
		return false
	}
	s.record = s.record.Clone()
	s.record.FirstIdle = 0
	if login.User != "" {
		s.record.User, s.label = login.User, login.Label
	}
	return true
}

// seal is called after the last save of a request. From then on, the view reports each change to late, because the change is not
// saved. seal returns true if the view has unsaved changes already.
func (s *Session) seal(late *Current) (unsaved bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.late = late
	return s.worthSaving()
}

// pending reports whether the view should be saved.
func (s *Session) pending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.worthSaving()
}

// worthSaving reports whether the view has something to save. It returns false for a new session without values, because robots
// would fill the store with such sessions.
func (s *Session) worthSaving() bool {
	if s.base == nil {
		return s.record.User != "" || s.count() > 0
	}
	return s.hasChanges()
}

// discard drops the changes that are not saved. It returns false if the session was never saved.
func (s *Session) discard() (stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes, s.timeouts = nil, timeouts{}
	return s.base != nil
}

// stored returns the revision that the view is based on, or nil if the session was never saved.
func (s *Session) stored() *record.Entry[*revision] {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.base
}

// dropLease makes the view forget its lease, after the lease has ended. If the request has waited for the lease while a login
// replaced the id, it may still save changes without the lease.
func (s *Session) dropLease() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease != nil && s.record.Successor != nil {
		record := *s.record
		record.Successor = nil
		s.record = &record
	}
	s.lease = nil
}

// modify calls change under the lock of the view. After the last save of the request, it also reports the late change.
func (s *Session) modify(change func()) {
	s.mu.Lock()
	change()
	late := s.late
	s.mu.Unlock()
	if late != nil {
		late.reportLate()
	}
}

// key returns the key of the record in the store. After a rotation, the id in this key differs from the id that the client knows.
func (s *Session) key(m *Manager) proto.Key {
	if s.base == nil {
		return m.key(s.id)
	}
	return s.base.Value.key
}

// ID returns the id of the session. The id gives no access to the session, so it may appear in logs and URLs. Before the first
// save the id may still change; see [Manager.Start].
func (s *Session) ID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.id
}

// Format prints the id for every verb, so that the secret does not get into a log.
func (s *Session) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.ID()) }

// Authenticate checks the secret that the client has shown, and keeps it in s. Call it for a session that was loaded by its id
// alone, because Token and [Manager.Rotate] need the secret. It returns false if the secret belongs to another session.
func (s *Session) Authenticate(shown Secret) bool {
	id := shown.ID()
	s.mu.Lock()
	defer s.mu.Unlock()
	if id != s.id {
		return false
	}
	s.secret = shown
	return true
}

// Version returns the version that the session had when it was loaded or saved last. It is zero before the first save.
func (s *Session) Version() proto.Version { return s.shown().Changed }

// Created returns when the session was made.
func (s *Session) Created() time.Time { return s.shown().Created }

// LastAccess returns when the session was used last. The result may be too early by up to a tenth of the idle timeout, because the
// node does not store each access.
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

// Absolute returns the absolute timeout, counted from Created; zero means never.
func (s *Session) Absolute() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return effectiveTimeout(s.record.Absolute, s.timeouts.absolute)
}

// SetTimeouts changes the idle and the absolute timeout. Zero leaves a limit as it is, and Never removes it. Any other limit must be
// between a second and a hundred years, or SetTimeouts fails with ErrInvalid.
func (s *Session) SetTimeouts(idle, absolute time.Duration) error {
	if err := CheckTimeout("idle", cmp.Or(idle, Never)); err != nil {
		return err
	}
	if err := CheckTimeout("absolute", cmp.Or(absolute, Never)); err != nil {
		return err
	}
	s.modify(func() {
		s.timeouts = timeouts{idle: cmp.Or(idle, s.timeouts.idle), absolute: cmp.Or(absolute, s.timeouts.absolute)}
	})
	return nil
}

// User returns the user of the session, or the empty string.
func (s *Session) User() string { return s.shown().User }

// Lease returns the lease that the session had when it was loaded, or nil. It may have expired. Do not modify it.
func (s *Session) Lease() *proto.Lease { return s.shown().Lease }

// Route returns the name of the node that saved the session last.
func (s *Session) Route() string { return s.shown().Route }

// Reverted reports whether changes of earlier requests were lost, although their commits had succeeded. This can happen under
// Settings.WriteBehind. Only one later request gets true.
func (s *Session) Reverted() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.reverted
}

// Token returns the content of the cookie. It has a secret only if the session is new or was authenticated. If [Manager.Rotated]
// returns true, do not send this cookie, because the client already has a newer one.
func (s *Session) Token() Token {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Token{Secret: s.secret, Version: s.record.Changed, Route: s.record.Route, Remember: s.remember}
}

// Remember sets whether the browser keeps the cookie after it is closed. It returns true if this is a change.
func (s *Session) Remember(yes bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.remember != yes
	s.remember = yes
	return changed
}

// shown returns the revision that the view is based on, without the unsaved changes.
func (s *Session) shown() *proto.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// Get returns the attribute with this name, and false if there is none. The caller may modify Data of the result.
func (s *Session) Get(name string) (Value, bool) {
	v, ok := s.find(name)
	return clone(v), ok
}

func (s *Session) find(name string) (Value, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	v, ok := s.record.Attributes.Get(name)
	if made, changed := s.changes[name]; changed {
		return made.apply(v, ok)
	}
	return v, ok
}

// clone returns a value with a copy of the data, because other requests read the same bytes.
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

// Add adds n to an attribute that is a whole number. The commit adds n to the newest value, so no addition of a parallel request
// is lost, also under [Strict]. If the attribute is missing or no whole number, it counts as 0.
func (s *Session) Add(name string, n int64) { s.change(name, change{kind: addNumber, sum: n}) }

// Append adds an item to the end of an attribute that is a JSON array. item must be a JSON text. The commit appends it to the
// newest array, so no item of a parallel request is lost, also under [Strict]. If the attribute is missing or no JSON array, it
// counts as an empty array.
func (s *Session) Append(name string, item []byte) {
	s.change(name, change{kind: appendItems, items: [][]byte{bytes.Clone(item)}})
}

// change changes one attribute.
func (s *Session) change(name string, made change) { s.modify(func() { s.addChange(name, made) }) }

// Replace sets the given attributes and removes all others.
func (s *Session) Replace(attributes map[string]Value) {
	s.modify(func() {
		for name := range s.record.Attributes.All() {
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

// hasChanges reports whether the view has changes that are not saved.
func (s *Session) hasChanges() bool { return len(s.changes) > 0 || s.timeouts != timeouts{} }

func (s *Session) addChange(name string, made change) {
	if s.changes == nil {
		s.changes = changes{}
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
		_, had := s.record.Attributes.Get(name)
		switch {
		case made.kind != deleteValue && !had:
			n++
		case made.kind == deleteValue && had:
			n--
		}
	}
	return n
}

// All returns the attributes in the order of their names. Changes during the loop do not affect it. The caller may modify Data of
// each value.
func (s *Session) All() iter.Seq2[string, Value] {
	return func(yield func(string, Value) bool) {
		for name, v := range s.attributes().All() {
			if !yield(name, clone(v)) {
				return
			}
		}
	}
}

// attributes returns all attributes, with the unsaved changes.
func (s *Session) attributes() proto.Attributes {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changes.over(s.record.Attributes)
}

// applyTo sets the limits of a record, and reports whether they were different.
func (t timeouts) applyTo(record *proto.Session) bool {
	idle, absolute := effectiveTimeout(record.Idle, t.idle), effectiveTimeout(record.Absolute, t.absolute)
	if idle == record.Idle && absolute == record.Absolute {
		return false
	}
	record.Idle, record.Absolute = idle, absolute
	return true
}

// effectiveTimeout returns the new limit of a session. recorded is the limit in the record, and asked is the argument of SetTimeouts. In
// the result, zero means never.
func effectiveTimeout(recorded, asked time.Duration) time.Duration {
	if asked == 0 {
		return recorded
	}
	return max(asked, 0)
}

func same(a, b Value) bool { return a.Kind == b.Kind && bytes.Equal(a.Data, b.Data) }
