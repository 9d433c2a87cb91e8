package rules

import (
	"cmp"
	"maps"
	"time"

	"klatch/proto"
)

// View is a session as one request sees it: a revision, and the request's reads and unsaved changes. It is not safe
// for concurrent use; sessiondb.Session guards it with a mutex.
type View struct {
	ID     string
	Secret Secret // empty if the session was loaded by ID
	// Asked is the ID by which the session was loaded. It differs from ID only after a forward; see forward.go.
	Asked  string
	Access Access
	Origin origin
	Hidden bool           // see Hide
	Record *proto.Session // the visible revision; shared and immutable
	Base   Stored         // the stored revision; zero if never saved
	Draft  *Draft         // nil once it is saved
	edit   edit

	Reads    Reads // only grows until the request takes the lock, so forks can share it
	LastSave Result
}

// NewView returns the view of a request that has loaded base, and may save to it.
func NewView(base Stored) View {
	return View{ID: base.Value.Key.ID, Access: MaySave, Record: base.Value.Session, Base: base}
}

// Start returns the view of a new, unsaved session.
func (r Rules) Start(draft *Draft, secret Secret, nonce uint64) View {
	record := r.blankRecord(nonce)
	timeouts{idle: draft.Idle, absolute: draft.Absolute}.applyTo(record)
	record.User = draft.User
	record.Attributes = proto.Attributes{}.With(draft.Attributes, nil)
	return View{
		ID: secret.ID(), Secret: secret, Access: MayBind, Origin: ParseOrigin(draft.Proof),
		Record: record, Draft: draft,
	}
}

// IsNew reports whether the session has never been saved.
func (s *View) IsNew() bool { return s.Base.Value == nil }

// Hide empties the view of a session that has ended, or that the request must not see.
func (s *View) Hide() {
	s.Hidden = true
	s.Record = &proto.Session{Nonce: s.Record.Nonce, End: &proto.End{}}
}

// IsLate reports whether the request began after its ID had ended; see late.go.
func (s *View) IsLate() bool { return s.Hidden && s.Access == MayRead }

// Peek returns an attribute with the unsaved changes applied, and whether it exists. Its Data is shared.
func (s *View) Peek(name string) (proto.Attribute, bool) { return s.PeekIn(s.Record, name) }

// PeekIn is like Peek, but applies the unsaved changes to another revision.
func (s *View) PeekIn(record *proto.Session, name string) (proto.Attribute, bool) {
	v, ok := record.Attributes.Get(name)
	if made, changed := s.edit.changes[name]; changed {
		return made.apply(v)
	}
	return v, ok
}

// Attributes returns all attributes with the unsaved changes applied.
func (s *View) Attributes() proto.Attributes { return s.edit.changes.over(s.Record.Attributes) }

// Len returns the number of attributes, with the unsaved changes applied.
func (s *View) Len() int {
	n := s.Record.Attributes.Len()
	for name, made := range s.edit.changes {
		had := s.Record.Attributes.Has(name)
		switch {
		case made.kind != deleteValue && !had:
			n++
		case made.kind == deleteValue && had:
			n--
		}
	}
	return n
}

// Overwrites reports whether the request has set or deleted an attribute, so that its stored value does not matter.
func (s *View) Overwrites(name string) bool {
	made, changed := s.edit.changes[name]
	return changed && !made.isDelta()
}

// NoteRead adds an attribute to the request's reads, unless its value is the request's own.
func (s *View) NoteRead(name string) {
	if !s.edit.cleared && !s.Overwrites(name) {
		s.Reads.add(name)
	}
}

// NoteListed notes that the request has read which attributes exist, unless it has replaced them all.
func (s *View) NoteListed() { s.Reads.Listed = s.Reads.Listed || !s.edit.cleared }

// Set sets an attribute. It retains v.Data.
func (s *View) Set(name string, v proto.Attribute) { s.addChange(name, change{value: &v}) }

// Delete removes an attribute.
func (s *View) Delete(name string) { s.addChange(name, change{kind: deleteValue}) }

// Add adds n to the value that an integer attribute has when the request saves.
func (s *View) Add(name string, n int64) { s.addChange(name, change{kind: addNumber, sum: n}) }

// Append appends item, which it retains, to the value that a JSON array has when the request saves.
func (s *View) Append(name string, item []byte) {
	s.addChange(name, change{kind: appendItems, items: [][]byte{item}})
}

// Clear removes all attributes.
func (s *View) Clear() {
	s.edit.cleared = true
	for name := range s.Record.Attributes.Sizes() {
		s.Delete(name)
	}
	for name := range s.edit.changes {
		s.Delete(name)
	}
}

func (s *View) addChange(name string, made change) {
	if s.edit.changes == nil {
		s.edit.changes = changes{}
	}
	if _, changed := s.edit.changes[name]; s.edit.cleared && !changed {
		// A delta must start from nothing, whatever is stored by then.
		s.edit.changes[name] = change{kind: deleteValue}
	}
	if first := s.edit.changes[name]; first.kind == appendItems && made.kind == appendItems {
		// Appending in place keeps a loop of appends linear. Forks share the array, but only read their prefix of it.
		first.items = append(first.items, made.items...)
		s.edit.changes[name] = first
		return
	}
	s.edit.changes.add(changes{name: made})
}

// Idle returns the idle timeout, which may be unsaved; zero means never.
func (s *View) Idle() time.Duration { return effectiveTimeout(s.Record.Idle, s.edit.timeouts.idle) }

// Absolute is like Idle for the absolute timeout.
func (s *View) Absolute() time.Duration {
	return effectiveTimeout(s.Record.Absolute, s.edit.timeouts.absolute)
}

// SetTimeouts changes the timeouts that are not zero. They must have passed [CheckTimeouts].
func (s *View) SetTimeouts(idle, absolute time.Duration) {
	s.edit.timeouts.idle = cmp.Or(idle, s.edit.timeouts.idle)
	s.edit.timeouts.absolute = cmp.Or(absolute, s.edit.timeouts.absolute)
}

// Listener returns the name of the session's listener, which may be unsaved, or "" if it has none.
func (s *View) Listener() string { return cmp.Or(s.edit.timeouts.listener, s.Record.Listener) }

// SetListener names the session's listener.
func (s *View) SetListener(name string) { s.edit.timeouts.listener = name }

// HasChanges reports whether there is anything to save.
func (s *View) HasChanges() bool {
	return len(s.edit.changes) > 0 || s.edit.timeouts != timeouts{} || s.edit.cleared
}

// Discard drops the unsaved changes.
func (s *View) Discard() { s.edit = edit{} }

// Fork returns a copy that later changes to s do not affect.
func (s *View) Fork() View {
	forked := *s
	forked.edit.changes = maps.Clone(s.edit.changes)
	return forked
}

// Join updates s with the result of saving fork. before is what fork was when the save started. Changes made to s
// during the save are kept and remain unsaved.
func (s *View) Join(fork, before *View) {
	meanwhile := s.edit.changes.beyond(before.edit.changes)
	timeouts, reads := s.edit.timeouts, s.Reads
	cleared := s.edit.cleared && !before.edit.cleared
	*s = *fork
	s.edit.cleared = s.edit.cleared || cleared
	s.Reads = reads
	for name, made := range meanwhile {
		s.addChange(name, made)
	}
	if timeouts != before.edit.timeouts {
		s.edit.timeouts = timeouts
	}
}

// Rebase makes the view show a revision that includes its changes.
func (s *View) Rebase(saved Stored) {
	s.Base = saved
	s.Record = saved.Value.Session
	s.Hidden = false
	s.edit = edit{}
}

// snapshot returns the snapshot of the request that has the view.
func (s *View) snapshot() Snapshot {
	return Snapshot{
		Position:   Position{Version: s.Record.Changed, Saved: s.LastSave.Next.Saved},
		Attributes: s.Record.Attributes,
		Reads:      s.Reads,
	}
}

// Advance updates the view after a save has resulted in saved.
//
// If the request's reads hold for that revision, the view shows it, as if the request had only just loaded its session.
// Otherwise the view keeps its snapshot, because the request must not pair its earlier reads with newer values.
func (s *View) Advance(saved Stored, v Verdict) {
	before := *s
	s.Rebase(saved)
	s.LastSave = v.Result
	if !v.behind {
		return
	}
	s.Record = s.Record.Clone()
	s.Record.Changed = before.Record.Changed
	s.Record.Attributes = v.edit.changes.over(before.Record.Attributes)
	if v.Outcome == Dropped {
		s.edit.changes = before.edit.changes.beyond(v.edit.changes)
		s.edit.cleared = before.edit.cleared
		s.edit.timeouts = before.edit.timeouts
	}
}

// AdvancePop is like Advance for a save that has only removed the named attribute, or found that it was missing. The
// view's other changes stay unsaved.
func (s *View) AdvancePop(saved Stored, name string, found, independent bool) {
	unsaved := s.edit
	v := Verdict{behind: independent, wrote: found && !independent}
	v.edit.changes = changes{name: {kind: deleteValue}}
	v.Next = s.snapshot().Position
	v.note(saved.Value.Changed, saved.Value.Changed)
	s.Advance(saved, v)
	s.edit = unsaved
	s.edit.changes = unsaved.changes.filter(func(other string) bool { return other != name })
}

// AdvanceLock makes the view show the revision that its request has locked. The changes that v allows stay unsaved.
func (s *View) AdvanceLock(locked Stored, v Verdict) {
	s.Rebase(locked)
	s.edit = v.edit
	s.LastSave = Result{}
}
