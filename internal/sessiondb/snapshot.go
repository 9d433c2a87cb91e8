package sessiondb

import (
	"net/http"
	"slices"

	"klatch/internal/sessiondb/races"
	"klatch/proto"
)

// Snapshot is the session as a request knows it: what it has loaded, plus its own saved writes. A save is validated
// against it; see rules_validate.go.
type Snapshot struct {
	Position
	Attributes proto.Attributes
	Reads      Reads
	// VersionOnly means that Attributes and Reads have been left out. If they are needed, the save returns ErrOutdated.
	VersionOnly bool
	// Bookkeeping names the client's own attributes. They never conflict, and are written unless dropped.
	Bookkeeping []string
	// ByAttribute is set for a framework whose stock stores save each attribute separately; see rules_attribute.go.
	ByAttribute bool
	// DryRun makes a save under a lock write nothing, and set Result.Keep. It is a client's form of [Manager.Lock].
	DryRun bool
	// Waited means that the request has taken the lock only for this save, because it had found the session locked.
	Waited bool
}

// Position places a snapshot in the history of its session.
type Position struct {
	// Version is the last version that had exactly the snapshot's attributes, or zero if none is known.
	Version proto.Version
	// Saved is the version that the request's previous save has resulted in, or zero if it has saved no writes.
	Saved proto.Version
}

// Reads is what a request has looked at before writing it.
type Reads struct {
	Names  []string // attributes, including absent ones
	Listed bool     // which attributes exist
	All    bool     // all attributes
	User   bool     // the session's user

	// Unknown is set for a framework that hides its reads. It counts as All. Like a stock store, such a request
	// replaces the whole session if it changes anything.
	Unknown bool
	// ToJSON, if set, converts such a framework's opaque values, so that false and null are recognized as removals.
	ToJSON func(Value) Value
}

// maxReadNames bounds the cost of noting a read in a view. A request that reads more counts as having read everything.
const maxReadNames = 1000

func (r *Reads) add(name string) {
	switch {
	case r.All || slices.Contains(r.Names, name):
	case len(r.Names) < maxReadNames:
		r.Names = append(r.Names, name)
	default:
		r.All = true
	}
}

// Response describes the response that follows a save.
type Response struct {
	races.Route     // of the web request
	Status      int // zero for an explicit save, which does not know it
	// Deferred means that the save repeats an explicit one, whose failure has been kept from the handler.
	Deferred bool
}

// hasSafeMethod reports whether the request should have no effects (RFC 9110, 9.2.1).
func (r Response) hasSafeMethod() bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead
}

// safe reports whether the save is the final one of such a request.
func (r Response) safe() bool { return r.Status != 0 && r.hasSafeMethod() }

func (r Response) redirects() bool { return r.Status/100 == 3 && r.Status != http.StatusNotModified }

// mayConfirmLogout reports whether a page that has removed something may be a hand-made logout, which must not be
// served without its changes. A logout link usually redirects, or first saves explicitly.
func (r Response) mayConfirmLogout() bool { return r.redirects() || r.Deferred }

// Outcome is what has become of the changes in a save.
type Outcome uint8

const (
	// Saved means that no change has lost a race.
	Saved Outcome = iota
	// Overwritten means that the changes have replaced those of another request.
	Overwritten
	// Dropped means that the changes were not saved, but that the request's response stands. Unless the save has
	// returned a RaceError, it has stored the independent attributes, or those in Result.Keep.
	Dropped
	// Refused means that the changes were not saved, and that the request must fail. Only a RaceError has it.
	Refused
	// Ended means that a logout has ended the session, because it could not unbind the user. Only a RaceError has it.
	Ended
)

// String returns the name of o in the HTTP API.
func (o Outcome) String() string {
	return [...]string{"saved", "overwritten", "dropped", "refused", "ended"}[o]
}

// Result describes a save.
type Result struct {
	Outcome   Outcome
	Attribute string   // one that was in conflict, if any; masked as in the list of conflicts
	Warning   string   // describes that conflict for the application's log
	Next      Position // of the request's snapshot after the save
	// Keep names the attributes that a save has set or deleted although it has dropped others, or that a dry run would
	// have. It is nil after any other save.
	Keep []string
}

// LastSave returns the result of the view's last successful save.
func (s *Session) LastSave() Result {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lastSave
}

// Read is like Peek for the application, whose later writes may depend on the value. If another request changes the
// attribute, those writes are no longer merged.
func (s *Session) Read(name string) (Value, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if made, changed := s.changes[name]; !s.cleared && (!changed || made.isDelta()) {
		if s.reads.Names == nil {
			s.reads.Names = s.firstReads[:0]
		}
		s.reads.add(name)
	}
	return s.peek(name)
}

// ReadKeys is to Keys what Read is to Peek.
func (s *Session) ReadKeys() []string {
	s.mu.Lock()
	s.reads.Listed = s.reads.Listed || !s.cleared
	s.mu.Unlock()
	return s.Keys()
}

// ReadUser is to User what Read is to Peek.
func (s *Session) ReadUser() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads.User = true
	return s.record.User
}

// HasReadAttributes reports whether the application has read or listed attributes since the view was loaded or locked.
func (s *Session) HasReadAttributes() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.reads.Names) > 0 || s.reads.Listed
}

// HideReads declares that the application's reads cannot be observed; see [Reads].
func (s *Session) HideReads(toJSON func(Value) Value) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads.Unknown = true
	s.reads.ToJSON = toJSON
}

// snapshot returns the snapshot of the request that has the view.
func (s *state) snapshot() Snapshot {
	return Snapshot{
		Position:   Position{Version: s.record.Changed, Saved: s.lastSave.Next.Saved},
		Attributes: s.record.Attributes,
		Reads:      s.reads,
	}
}

// advance updates the view after a save has resulted in saved.
//
// If the request's reads hold for that revision, the view shows it, as if the request had only just loaded its session.
// Otherwise the view keeps its snapshot, because the request must not pair its earlier reads with newer values.
func (s *state) advance(saved *storedRevision, v verdict) {
	before := *s
	s.rebase(saved)
	s.lastSave = v.Result
	if !v.behind {
		return
	}
	s.record = s.record.Clone()
	s.record.Changed = before.record.Changed
	s.record.Attributes = v.edit.changes.over(before.record.Attributes)
	if v.Outcome == Dropped {
		s.changes = before.changes.beyond(v.edit.changes)
		s.cleared = before.cleared
		s.timeouts = before.timeouts
	}
}
