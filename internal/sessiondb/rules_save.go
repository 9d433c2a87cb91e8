package sessiondb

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
// when it began; see accessTo.
//
//   - Before the login. The request can save for ten more seconds, and its save counts as if it had preceded the login:
//     one transaction applies it to the alias and to all successors. That is impossible if the login, or a request
//     since, has written the same attribute. The save then gets a ConflictError (409); see checkPrecedes. It gets
//     ErrReplaced (409) if it changes the timeouts, comes too late, or the login grants no grace period.
//     What the request has read must be unchanged in all those records; see rules_validate.go.
//   - Within ten seconds after the login. The request could be the attacker's, so it sees an empty session. It may not
//     start a new one, whose cookie would overwrite Ann's login in the browser; see rules_late.go.
//   - Later. The browser has the new cookie by now, so the old one is like any unknown cookie; see forgotten.
//
// A page is not refused with these errors, but only loses its changes; see rules_loss.go.

// save applies a request's changes to the latest revision of its session.
func (r rules) save(read fetched, req *request) (plan, error) {
	records := read.chain
	own := records[0]
	if hasSaved(own.Value.Session, req.ID) {
		return plan{unchanged: own, repeated: true}, nil
	}
	if err := records.writable(req.view.accessTo(own.Value), r.now); err != nil {
		return plan{}, err
	}
	if req.view.hidden { // a locked path has run without its lock, and a save would reveal the alias to it
		return plan{}, own.Value.gone()
	}
	made, err := req.editOf(own.Value.Session)
	if err != nil {
		return plan{}, err
	}
	if err := checkVersion(own.Value.Session, req.IfMatch); err != nil {
		return plan{}, err
	}
	if req.lock.lostIn(records.last().Value.Session) { // the cause of any conflict
		return plan{}, ErrLockLost
	}
	v, err := r.validateSave(req, made, records)
	if err != nil {
		return plan{}, err
	}
	if err := v.edit.checkPrecedes(records); err != nil {
		return plan{}, err
	}

	next, changed := v.edit.applyToChain(records, r.now)
	current := next[len(next)-1]
	if changed || req.lock.token != 0 {
		if err := cmp.Or(checkAttributes(current.Attributes), checkLease(current, req.lock, read)); err != nil {
			return plan{}, err
		}
	}
	if req.Snapshot != nil && req.Snapshot.DryRun {
		v.Keep = v.edit.changes.names()
		return plan{unchanged: own, verdict: v}, nil
	}
	if !changed && !req.lock.release {
		v.note(next[0].Changed, current.Changed)
		return plan{unchanged: own, verdict: v}, nil
	}
	if v.Outcome != Dropped { // a retry must not be told that its changes were saved
		rememberSave(next[0], req.ID)
	}
	if req.Visited {
		current.FirstIdle = 0
	}
	if !req.Passive {
		current.LastAccess = later(current.LastAccess, r.now)
	}

	p := plan{quiet: !changed}
	for i, base := range records {
		key := base.Value.key
		notifications := r.stampSave(key, next[i], changed)
		r.noteLockedChange(req, next[i], base.Value.Attributes)
		if next[i] == current && req.lock.release {
			r.passLease(current, read.nextHolder)
			notifications = append(notifications, leaseNotification(key, base.Value.Lease, current))
		}
		if changed {
			if err := r.fit(next[i], base.Value.Attributes, req.completesLogin(own.Value)); err != nil {
				return plan{}, err
			}
		}
		r.put(&p, r.newWrite(key, base, next[i], notifications...))
	}
	v.note(next[0].Changed, current.Changed)
	p.verdict = v
	return p, nil
}

// completesLogin reports whether the request has rotated the ID of own. Some frameworks do that first, and then save
// the user as an attribute. That save is part of the login: it is never dropped, and succeeds on a full session too.
func (req *request) completesLogin(own *revision) bool {
	return req.view.access == mayBind && own.Parent != 0
}

// noteLockedChange keeps older snapshots from overwriting next, if the request holds the lock and has changed any of
// the attributes in before that can conflict. next must have its new version.
func (r rules) noteLockedChange(req *request, next *proto.Session, before proto.Attributes) {
	if !req.holdsLock() {
		return
	}
	snapshot, _ := req.snapshot()
	for name := range before.Differences(next.Attributes) {
		if !snapshot.exempts(name, r.settings) {
			next.LockedChange = next.Changed
			return
		}
	}
}

// applyToChain returns clones of the records with e applied, and whether any of them has changed.
func (e edit) applyToChain(records chain, now time.Time) (next []*proto.Session, changed bool) {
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
func (r rules) stampSave(key proto.Key, next *proto.Session, changed bool) []proto.Notification {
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

// access is what a request may do with a session ID.
type access uint8

const (
	mayRead access = iota // the request began after the ID had ended, or the user has since changed in place
	maySave               // the request began while the ID was current
	mayBind               // the request has issued the secret itself, so no attacker can have planted it
)

// accessTo returns the access of a request that began at the given time, or that presents the proof of an earlier read.
func accessTo(r *revision, began proto.Version, proof string) access {
	if proof == "" && (r.isLive() || began < r.End.At) {
		return maySave
	}
	granted, _, _ := strings.Cut(proof, ".")
	for _, a := range []access{maySave, mayBind} {
		if subtle.ConstantTimeCompare([]byte(granted), []byte(a.proof(r.Nonce))) == 1 {
			return a
		}
	}
	return mayRead
}

// forgotten reports whether a request began after its ID had ended, and after any grace period. Its cookie then counts
// as unknown. Only such a request may start a new session in place of r.
func forgotten(r *revision, a access, began proto.Version) bool {
	return !r.isLive() && a == mayRead && !began.Time().Before(r.End.Until)
}

// accessTo returns the view's access to a later revision of its record. The nonce differs if another request has
// changed the user in place; see changeUser.
func (s *state) accessTo(r *revision) access {
	if s.record.Nonce != r.Nonce {
		return mayRead
	}
	return s.access
}

func (a access) proof(nonce uint64) string {
	sum := sha256.Sum256(binary.BigEndian.AppendUint64([]byte{byte(a)}, nonce))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// chain is the record of an ID, followed by the records of the IDs that have replaced it, one for each rotation.
// Usually it is a single live session. See [sessionTable.follow].
type chain []*storedRevision

func (c chain) last() *storedRevision { return c[len(c)-1] }

// live reports whether the session goes on under the last ID, and nobody has logged out with an earlier one.
func (c chain) live() bool {
	return c.last().Value.isLive() && !slices.ContainsFunc(c, func(r *storedRevision) bool {
		return r.Value.isTombstone()
	})
}

// writable returns ErrGone or ErrReplaced if a request with the given access to the first record can no longer save or
// lock. Otherwise a save must change all records, and the last one holds the lock.
func (c chain) writable(a access, now time.Time) error {
	own := c[0].Value
	graceOver := !own.isLive() && own.Expired(now)
	if a == mayRead || graceOver || !c.live() {
		return own.gone()
	}
	return nil
}

// checkPrecedes returns an error unless e can be treated as if it had been saved before the rotations in records. It
// must change neither the timeouts nor an attribute that has been written since.
func (e edit) checkPrecedes(records chain) error {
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
