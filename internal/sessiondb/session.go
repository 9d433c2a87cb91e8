package sessiondb

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"iter"
	"sync"
	"time"

	"klatch/internal/sessiondb/listeners"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

// Value is an attribute value: its bytes, and whether they are JSON.
type Value = proto.Attribute

// Nearly every caller of a Manager names one of these types. They are documented in package rules.
type (
	Secret  = rules.Secret
	Draft   = rules.Draft
	Request = rules.Request
	Login   = rules.Login
)

// Bytes returns an opaque value holding p.
func Bytes(p []byte) Value { return Value{Kind: proto.Opaque, Data: p} }

// JSON returns a JSON value. text must be valid and compact, because the HTTP API sends it unchecked.
func JSON(text []byte) Value { return Value{Kind: proto.JSON, Data: text} }

// Session is one request's view of a session. Changes are local to the view until [Manager.Commit] saves them. A
// Session is safe for concurrent use, even during a save.
type Session struct {
	mu   sync.Mutex   // guards the fields below; not held during a save, which works on a fork
	late LateReporter // set after the request's final save, to report late changes
	// remember marks the cookie as persistent. It is stored only in the cookie, not in the session.
	remember bool
	// firstReads backs view.Reads.Names, so that most requests allocate nothing for their reads.
	firstReads [4]string
	lease      *locks.Lease // the request's lease, or nil
	view       rules.View
}

func View(entry *table.Entry) *Session {
	return &Session{view: rules.NewView(table.ForRules(entry))}
}

// Hide empties the view of a session that has ended, or that the request must not see. The view stands in for the
// session, so that the request fails to save instead of starting a new one.
func (s *Session) Hide() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Hide()
}

// Hidden reports whether the view is that of a session that has ended.
func (s *Session) Hidden() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Hidden
}

// Late reports whether the request began after its ID had ended; see rules/late.go.
func (s *Session) Late() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.IsLate()
}

// fork returns a clone of the view to save, so that other goroutines can keep using s in the meantime.
func (s *Session) fork() *Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Session{view: s.view.Fork(), lease: s.lease}
}

// join updates s with the result of saving fork. before is the state of fork when the save started. Changes made to s
// during the save are kept and remain unsaved.
func (s *Session) join(fork *Session, before rules.View) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Join(&fork.view, &before)
	s.lease = fork.lease
}

// propose returns what the rules need to know about a request with this view, which no other goroutine may use.
func (s *Session) propose(login Login) rules.Proposal {
	return rules.Proposal{Login: login, View: s.view, Leased: s.lease != nil}
}

// Change returns the [rules.Request.Change] that calls change with the latest state of the session.
func Change(change func(*Session) error) func(rules.View) (rules.View, error) {
	return func(latest rules.View) (rules.View, error) {
		attempt := &Session{view: latest}
		err := change(attempt)
		return attempt.fork().view, err // change may retain the session
	}
}

// LateReporter is notified of each change to a sealed view. Package session implements it.
type LateReporter interface{ LateChange() }

// Seal is called after the request's final save. Subsequent changes are reported to late, since they will not be saved.
// Seal reports whether the view already has unsaved changes.
func (s *Session) Seal(late LateReporter) (unsaved bool) {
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
	if s.view.IsNew() {
		return s.view.Record.User != "" || s.view.Len() > 0
	}
	return s.view.HasChanges()
}

// Discard drops the unsaved changes. It returns false if the session was never saved.
func (s *Session) Discard() (stored bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Discard()
	return !s.view.IsNew()
}

// Stored returns the revision that the view is based on, or nil if the session was never saved.
func (s *Session) Stored() *table.Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return table.EntryOf(s.view.Base)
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
	return s.view.ID
}

// AskedID returns the ID by which the session was loaded. It differs from ID after a forward; see rules/forward.go.
func (s *Session) AskedID() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.view.Asked, s.view.ID)
}

// Format prints the ID for every verb, to keep the secret out of logs.
func (s *Session) Format(f fmt.State, _ rune) { _, _ = io.WriteString(f, s.ID()) }

// Authenticate reports whether the secret presented by the client belongs to this session, and if so stores it in s.
// Token and [Manager.Rotate] need the secret, so call it first on a session loaded by ID.
func (s *Session) Authenticate(presented Secret) bool {
	id := presented.ID()
	s.mu.Lock()
	defer s.mu.Unlock()
	if id != s.view.ID && id != s.view.Asked {
		return false
	}
	s.view.Secret = presented
	return true
}

// Version returns the session's version as of the last load or save. It is zero before the first save.
func (s *Session) Version() proto.Version { return s.Token().Version }

// Created returns the session's creation time.
func (s *Session) Created() time.Time { return s.Record().Created }

// LoggedIn returns the time of the last login, or Created if there was none.
func (s *Session) LoggedIn() time.Time { return s.Record().LoggedIn() }

// LastAccess returns when the session was last used. Not every access is stored, so it may lag by up to a tenth of the
// idle timeout.
func (s *Session) LastAccess() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view.IsNew() {
		return s.view.Record.LastAccess
	}
	return s.view.Base.Value.LastTouch()
}

// Idle returns the idle timeout; zero means never.
func (s *Session) Idle() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Idle()
}

// Absolute returns the absolute timeout, counted from LoggedIn; zero means never.
func (s *Session) Absolute() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Absolute()
}

// SetTimeouts changes the idle and absolute timeouts. Zero leaves a timeout unchanged and Never disables it. Any other
// value must be between one second and 100 years, or SetTimeouts returns ErrInvalid.
func (s *Session) SetTimeouts(idle, absolute time.Duration) error {
	if err := rules.CheckTimeouts(idle, absolute); err != nil {
		return err
	}
	s.modify(func() { s.view.SetTimeouts(idle, absolute) })
	return nil
}

// User returns the session's user, or "" if it has none.
func (s *Session) User() string { return s.Record().User }

// Application returns the name of the session's application, or "" if it has none.
func (s *Session) Application() string { return s.Record().Application.String() }

// Lease returns the lease that the session had when it was loaded, or nil. It may have expired. Do not modify it.
func (s *Session) Lease() *proto.Lease { return s.Record().Lease }

// Route returns the name of the node that last saved the session.
func (s *Session) Route() string { return s.Record().Route }

// Token returns the cookie's content. It includes the secret only if the session is new or authenticated. Do not send
// the cookie if [Manager.Rotated] returns true, because the client already has a newer one.
func (s *Session) Token() Token {
	s.mu.Lock()
	defer s.mu.Unlock()
	newest := s.view.Record
	// If the view has kept its snapshot, base is newer, and the cookie must carry the newer version.
	if !s.view.IsNew() && s.view.Base.Value.Changed > newest.Changed && !s.view.Hidden {
		newest = s.view.Base.Value.Session
	}
	return Token{Secret: s.view.Secret, Version: newest.Changed, Route: newest.Route, Remember: s.remember}
}

// Remember sets whether the cookie persists across browser restarts, and reports whether the setting changed.
func (s *Session) Remember(yes bool) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed = s.remember != yes
	s.remember = yes
	return changed
}

// Record returns the revision that the view is based on, without the unsaved changes.
func (s *Session) Record() *proto.Session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Record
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
	return s.view.Peek(name)
}

// clone returns a deep copy of v, whose bytes may be shared with other requests.
func clone(v Value) Value {
	v.Data = bytes.Clone(v.Data)
	return v
}

// Set sets an attribute. It copies v.Data.
func (s *Session) Set(name string, v Value) {
	v = clone(v)
	s.modify(func() { s.view.Set(name, v) })
}

// Delete removes an attribute, if there is one.
func (s *Session) Delete(name string) { s.modify(func() { s.view.Delete(name) }) }

// Add adds n to an integer attribute. The commit applies the delta to the latest value, so concurrent additions do
// not conflict, even under [rules.Strict]. A missing or non-integer attribute counts as 0.
func (s *Session) Add(name string, n int64) { s.modify(func() { s.view.Add(name, n) }) }

// Append appends item, which must be valid JSON, to a JSON array attribute. The commit appends to the latest value, so
// concurrent appends do not conflict, even under [rules.Strict]. A missing or non-array attribute counts as empty.
func (s *Session) Append(name string, item []byte) {
	s.modify(func() { s.view.Append(name, bytes.Clone(item)) })
}

// Replace sets the given attributes and removes all others.
func (s *Session) Replace(attributes map[string]Value) {
	s.modify(func() {
		s.view.Clear()
		for name, v := range attributes {
			s.view.Set(name, clone(v))
		}
	})
}

// Len returns the number of attributes.
func (s *Session) Len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Len()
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
	return s.view.Attributes()
}

// SavedBytes returns the size of the attributes before compression, without the unsaved changes.
func (s *Session) SavedBytes() int { return s.Record().Attributes.ExpandedSize() }

// Keys returns the names of all attributes, sorted.
func (s *Session) Keys() []string {
	all := s.Attributes()
	names := make([]string, 0, all.Len())
	for name := range all.Sizes() {
		names = append(names, name)
	}
	return names
}

// LastSave returns the result of the view's last successful save.
func (s *Session) LastSave() rules.Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.LastSave
}

// Read is like Peek for the application, whose later writes may depend on the value. If another request changes the
// attribute, those writes are no longer merged.
func (s *Session) Read(name string) (Value, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.view.Reads.Names == nil {
		s.view.Reads.Names = s.firstReads[:0]
	}
	s.view.NoteRead(name)
	return s.view.Peek(name)
}

// ReadKeys is to Keys what Read is to Peek.
func (s *Session) ReadKeys() []string {
	s.mu.Lock()
	s.view.NoteListed()
	s.mu.Unlock()
	return s.Keys()
}

// ReadUser is to User what Read is to Peek.
func (s *Session) ReadUser() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Reads.User = true
	return s.view.Record.User
}

// HasReadAttributes reports whether the application has read or listed attributes since the view was loaded or locked.
func (s *Session) HasReadAttributes() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.view.Reads.Names) > 0 || s.view.Reads.Listed
}

// HideReads declares that the application's reads cannot be observed; see [rules.Reads].
func (s *Session) HideReads(toJSON func(Value) Value) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.view.Reads.Unknown = true
	s.view.Reads.ToJSON = toJSON
}

// Proof returns the value to pass as [LoadOptions.Proof] in later calls for the same request. Those calls then have
// this view's access, and their login is refused if it would undo a logout. A proof cannot be derived from the cookie.
func (s *Session) Proof() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Proof()
}

// Listener returns the name of the queue that receives the session when it ends, or "" if there is none.
func (s *Session) Listener() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.view.Listener()
}

// SetListener names the queue that receives the session when it ends. Like a timeout, it is saved by the next commit.
func (s *Session) SetListener(name string) error {
	if err := listeners.CheckName(name); err != nil {
		return err
	}
	s.modify(func() { s.view.SetListener(name) })
	return nil
}

// IsCurrent reports whether the view shows a live session that its request may change.
func (s *Session) IsCurrent() bool {
	return s.Saved() && !s.UnderOldID() && s.view.Access != rules.MayRead
}

// ChangedByActionSince reports whether an action has really changed the session after the given version.
func (s *Session) ChangedByActionSince(version proto.Version) bool {
	return s.Record().ActionChange > version
}

// Held returns the lease under which the view was loaded, or nil. Call it before the view is shared.
func (s *Session) Held() *locks.Lease { return s.lease }

// UnderOldID reports whether the ID of the view was no longer current at its last load or save.
func (s *Session) UnderOldID() bool { return s.Record().End != nil }

// Saved reports whether the session has ever been saved.
func (s *Session) Saved() bool { return s.Stored() != nil }
