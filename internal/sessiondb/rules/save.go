package rules

import (
	"cmp"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"
	"time"

	"klatch/proto"
)

// This file holds the rules for a save, and for any request that overlaps the end of a session ID.
//
// # Why a save after a login gets 409
//
// A login gives the session a new secret and ID, because an attacker may have planted the old one (session fixation).
// The record of the old ID becomes an alias: it keeps the state from before the login, and names its successor.
//
// Ann logs in on one tab while another tab sends a request with her old cookie. What that request may do depends on
// when it began; see AccessTo.
//
//   - Before the login. The request can save for ten more seconds, and its save counts as if it had preceded the login:
//     one transaction applies it to the alias and to all successors. That is impossible if the login, or a request
//     since, has written the same attribute. The save then gets a ConflictError (409); see checkPrecedes. It gets
//     ErrReplaced (409) if it changes the timeouts, comes too late, or the login grants no grace period.
//     What the request has read must be unchanged in all those records; see validate.go.
//   - Within ten seconds after the login. The request could be the attacker's, so it sees an empty session. It may not
//     start a new one, whose cookie would overwrite Ann's login in the browser; see late.go.
//   - Later. The browser has the new cookie by now, so the old one is like any unknown cookie; see forgotten.
//
// A page is not refused with these errors, but only loses its changes; see loss.go.

// Save applies a request's changes to the latest revision of its session.
func (r Rules) Save(read Fetched, req *Proposal) (Plan, error) {
	records := read.Chain
	own := records[0]
	if hasSaved(own.Value.Session, req.ID) {
		return Plan{Unchanged: own, Repeated: true}, nil
	}
	if err := records.Writable(req.View.AccessTo(own.Value), r.Now); err != nil {
		return Plan{}, err
	}
	if req.View.Hidden { // a locked path has run without its lock, and a save would reveal the alias to it
		return Plan{}, own.Value.Gone()
	}
	made, err := req.editOf(own.Value.Session)
	if err != nil {
		return Plan{}, err
	}
	if err := checkVersion(own.Value.Session, req.IfMatch); err != nil {
		return Plan{}, err
	}
	if req.Lock.lostIn(records.Last().Value.Session) { // the cause of any conflict
		return Plan{}, ErrLockLost
	}
	v, err := r.validateSave(req, made, records)
	if err != nil {
		return Plan{}, err
	}
	if err := v.edit.checkPrecedes(records); err != nil {
		return Plan{}, err
	}

	next, changed := v.edit.applyToChain(records, r.Now)
	current := next[len(next)-1]
	if changed || req.Lock.Token != 0 {
		if err := cmp.Or(checkAttributes(current.Attributes), checkLease(current, req.Lock, read)); err != nil {
			return Plan{}, err
		}
	}
	if req.Snapshot != nil && req.Snapshot.DryRun {
		v.Keep = v.edit.changes.names()
		return Plan{Unchanged: own, Verdict: v}, nil
	}
	if !changed && !req.Lock.Release {
		v.note(next[0].Changed, current.Changed)
		return Plan{Unchanged: own, Verdict: v}, nil
	}
	if v.Outcome != Dropped { // a retry must not be told that its changes were saved
		rememberSave(next[0], req.ID)
	}
	if req.Visited {
		current.FirstIdle = 0
	}
	if !req.Passive {
		current.LastAccess = Later(current.LastAccess, r.Now)
	}

	p := Plan{Quiet: !changed}
	for i, base := range records {
		key := base.Value.Key
		notifications := r.stampSave(key, next[i], changed)
		r.noteLockedChange(req, next[i], base.Value.Attributes)
		v.Real = r.noteAuthor(req, v.edit, next[i], base.Value.Session)
		if next[i] == current && req.Lock.Release {
			r.PassLease(current, read.NextHolder)
			notifications = append(notifications, LeaseNotification(key, base.Value.Lease, current))
		}
		if changed {
			if err := r.fit(next[i], base.Value.Attributes, req.completesLogin(own.Value)); err != nil {
				return Plan{}, err
			}
		}
		r.put(&p, r.newWrite(key, base, next[i], notifications...))
	}
	v.note(next[0].Changed, current.Changed)
	p.Verdict = v
	return p, nil
}

// completesLogin reports whether the request has rotated the ID of own. Some frameworks do that first, and then save
// the user as an attribute. That save is part of the login: it is never dropped, and succeeds on a full session too.
func (req *Proposal) completesLogin(own *Revision) bool {
	return req.View.Access == MayBind && own.Parent != 0
}

// noteLockedChange keeps older snapshots from overwriting next, if the request holds the lock and has changed any of
// the attributes in before that can conflict. next must have its new version.
func (r Rules) noteLockedChange(req *Proposal, next *proto.Session, before proto.Attributes) {
	if !req.holdsLock() {
		return
	}
	snapshot, _ := req.snapshot()
	for name := range before.Differences(next.Attributes) {
		if !snapshot.exempts(name, r.Settings) {
			next.LockedChange = next.Changed
			return
		}
	}
}

// applyToChain returns clones of the records with e applied, and whether any of them has changed.
func (e edit) applyToChain(records Chain, now time.Time) (next []*proto.Session, changed bool) {
	if len(records) > 1 {
		// checkPrecedes has made sure that the request only repeats the alias's timeouts. Applying them would undo a
		// change that the login has made to the successor's.
		e.timeouts = timeouts{}
	}
	next = make([]*proto.Session, len(records))
	for i, entry := range records {
		next[i] = entry.Value.Clone()
		changed = e.applyTo(next[i]) || changed
	}
	return next, e.protect(next[0], now) || changed
}

// stampSave gives next its version, and returns the event to publish, if any.
func (r Rules) stampSave(key proto.Key, next *proto.Session, changed bool) []proto.Notification {
	if !changed {
		r.stamp(next)
		return nil
	}
	event := r.stampChange(key, next, false)
	if next.End != nil { // an alias has no subscribers
		return nil
	}
	return []proto.Notification{event}
}

const (
	// rotateGrace is how long the old ID can be used after a rotation.
	rotateGrace = 10 * time.Second
	// maxGraceNames limits the names in a proto.Grace. Beyond it, all attributes count as written.
	maxGraceNames = 1000
)

// Access is what a request may do with a session ID.
type Access uint8

const (
	MayRead Access = iota // the request began after the ID had ended, or the user has since changed in place
	MaySave               // the request began while the ID was current
	MayBind               // the request has issued the secret itself, so no attacker can have planted it
)

// AccessTo returns the access of a request that began at the given time, or that presents the proof of an earlier read.
func AccessTo(r *Revision, began proto.Version, proof string) Access {
	if proof == "" && (r.IsLive() || began < r.End.At) {
		return MaySave
	}
	granted, _, _ := strings.Cut(proof, ".")
	for _, a := range []Access{MaySave, MayBind} {
		if subtle.ConstantTimeCompare([]byte(granted), []byte(a.proof(r.Nonce))) == 1 {
			return a
		}
	}
	return MayRead
}

// Forgotten reports whether a request began after its ID had ended, and after any grace period. Its cookie then counts
// as unknown. Only such a request may start a new session in place of r.
func Forgotten(r *Revision, a Access, began proto.Version) bool {
	return !r.IsLive() && a == MayRead && !began.Time().Before(r.End.Until)
}

// AccessTo returns the view's access to a later revision of its record. The nonce differs if another request has
// changed the user in place; see changeUser.
func (s *View) AccessTo(r *Revision) Access {
	if s.Record.Nonce != r.Nonce {
		return MayRead
	}
	return s.Access
}

func (a Access) proof(nonce uint64) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte{byte(a)}, nonce))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// Chain is the record of an ID, followed by the records of the IDs that have replaced it, one for each rotation.
// Usually it is a single live session. See table.Sessions.Follow.
type Chain []Stored

func (c Chain) Last() Stored { return c[len(c)-1] }

// IsLive reports whether the session goes on under the last ID, and nobody has logged out with an earlier one.
func (c Chain) IsLive() bool {
	return c.Last().Value.IsLive() && !slices.ContainsFunc(c, func(r Stored) bool {
		return r.Value.IsTombstone()
	})
}

// Writable returns ErrGone or ErrReplaced if a request with the given access to the first record can no longer save or
// lock. Otherwise a save must change all records, and the last one holds the lock.
func (c Chain) Writable(a Access, now time.Time) error {
	own := c[0].Value
	graceOver := !own.IsLive() && own.Expired(now)
	if a == MayRead || graceOver || !c.IsLive() {
		return own.Gone()
	}
	return nil
}

// checkPrecedes returns an error unless e can be treated as if it had been saved before the rotations in records. It
// must change neither the timeouts nor an attribute that has been written since.
func (e edit) checkPrecedes(records Chain) error {
	for _, successor := range records[1:] {
		if e.timeouts.applyTo(records[0].Value.Clone()) {
			return ErrReplaced
		}
		if name, found := e.overwrites(successor.Value.Grace); found {
			return &ConflictError{Current: records[0].Value.Changed, Attribute: name, afterLogin: true}
		}
	}
	return nil
}

// overwrites returns an attribute that e changes although grace protects it.
func (e edit) overwrites(grace *proto.Grace) (name string, found bool) {
	if grace.Cleared {
		for name := range e.changes {
			return name, true
		}
	}
	for _, name := range grace.Written {
		if _, changed := e.changes[name]; changed {
			return name, true
		}
	}
	for _, name := range grace.Added {
		if made, changed := e.changes[name]; changed && made.kind != addNumber { // additions commute
			return name, true
		}
	}
	return "", false
}

// protect keeps requests with the previous ID from changing the attributes in e. It reports whether that needs a write.
func (e edit) protect(record *proto.Session, now time.Time) (changed bool) {
	old := record.Grace
	if old == nil || old.Cleared {
		return false
	}
	open := now.Before(old.Until)
	grace := *old
	grace.Written = slices.Clip(grace.Written) // so that append copies the shared list
	grace.Added = slices.Clip(grace.Added)
	for name, made := range e.changes {
		names := &grace.Written
		if made.kind == addNumber {
			names = &grace.Added
		}
		if len(name) <= maxAttributeName && len(*names) <= maxGraceNames && !slices.Contains(*names, name) {
			*names = append(*names, name)
			changed = true
		}
	}
	if !open || e.cleared || len(grace.Written)+len(grace.Added) > maxGraceNames {
		grace = proto.Grace{Cleared: true}
		changed = open
	}
	record.Grace = &grace
	return changed
}

// maxSaves is the number of saves whose retries a session recognizes. Keeping them in its record spares each save the
// read and the transaction of an idempotency record.
const maxSaves = 32

// hasSaved reports whether request is among the latest saves of the record.
func hasSaved(record *proto.Session, request string) bool {
	return request != "" && slices.Contains(record.Saves, digest(request))
}

// rememberSave adds request, unless it is empty, to the latest saves of the record.
func rememberSave(record *proto.Session, request string) {
	if request != "" {
		kept := record.Saves[max(len(record.Saves)+1-maxSaves, 0):]
		record.Saves = slices.Concat(kept, []uint64{digest(request)})
	}
}
