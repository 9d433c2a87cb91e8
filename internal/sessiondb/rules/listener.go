package rules

import (
	"cmp"
	"time"

	"klatch/proto"
)

// This file holds the rules for listeners, from which applications receive their ended sessions.
//
// The session's record is the source of truth. Its tombstone keeps the last state and has a notice (proto.Notice), so
// ending a session and queueing it are one write. A claim and its acknowledgement are compare-and-swaps of that
// tombstone.
//
// The listener's queue has only reminders, which say when to look at a record. An orphaned or duplicate reminder costs
// a read, so none needs a transaction. A live session always has a reminder that is due by its deadline. Requests do
// not move that reminder: a consumer postpones it when it finds the session still live. A session that ends early, as
// by a logout, gets a second reminder that is due at once. If that one is lost, the session is merely delivered later.

const (
	// NoticeRetention is how long an ended session waits for its listener.
	NoticeRetention = 24 * time.Hour
	// claimTimeout is how long a consumer has to acknowledge a claim.
	claimTimeout = time.Minute
	// maxReminderWait is less than NoticeRetention, so that the reminder of a live session finds any notice in time.
	maxReminderWait = NoticeRetention / 2
	// reminderSlack is how far a deadline can move before the session needs a reminder that the store keeps longer.
	reminderSlack = 24 * time.Hour
)

// ReminderWrite adds a reminder to a queue.
type ReminderWrite struct {
	proto.Reminder
	Tenant   string
	Listener string
	Optional bool // the session has another reminder, so losing this one only delays its delivery
}

// needsReminder reports whether the write of next over base, which may be zero, must come with a new reminder.
func (r Common) needsReminder(base Stored, next *Revision) bool {
	if !next.HasListener() {
		return false
	}
	if base.Value == nil {
		return true
	}
	old := base.Value
	deadline, expires := next.Deadline()
	if !expires {
		deadline = r.Now.Add(maxTimeout / 2)
	}
	return old.Listener != next.Listener || old.RemindedUntil != next.RemindedUntil ||
		shorter(next.EffectiveIdle(), old.EffectiveIdle()) || shorter(next.Absolute, old.Absolute) ||
		proto.VersionAt(deadline.Add(NoticeRetention)) > old.RemindedUntil
}

// shorter compares two stored timeouts, of which zero means none.
func shorter(a, b time.Duration) bool { return cmp.Or(a, maxTimeout) < cmp.Or(b, maxTimeout) }

// reminderLife returns until when the store must keep a new reminder of a live session. The result is greater than for
// any earlier reminder of the session, so it also identifies the current one; NextCheck drops the others.
func (r Common) reminderLife(session *Revision) proto.Version {
	deadline, expires := session.Deadline()
	if !expires {
		deadline = r.Now.Add(maxTimeout)
	}
	return max(proto.VersionAt(deadline.Add(NoticeRetention+reminderSlack)), session.RemindedUntil+1)
}

// MarkUnreminded notes in the session that p writes under id that its new reminder may not have been stored. The
// session's next write or its end then adds one. Until then, NextCheck keeps all of its reminders.
func (p *Plan) MarkUnreminded(id string) {
	for i := range p.Sessions {
		if w := &p.Sessions[i]; w.Key.ID == id {
			w.Value.RemindedUntil = 0
			w.Encoded = w.Value.Encode()
		}
	}
}

// reminderOf returns the reminder of a live session, or of a tombstone with a notice.
func (r Common) reminderOf(session *Revision) ReminderWrite {
	w := ReminderWrite{Tenant: session.Key.Tenant, Listener: session.Listener}
	w.ID = session.Key.ID
	w.Since = proto.VersionAt(r.Now)
	w.Until = session.RemindedUntil
	if session.Notice != nil {
		w.Until = proto.VersionAt(session.noticeDeadline())
	}
	w.Due = r.NextCheck(session.Listener, w.Reminder, session, 0)
	return w
}

// NextCheck returns when a reminder in a listener's queue is due, or zero if it is obsolete. found is the session's
// record, or nil if there is none.
func (r Common) NextCheck(
	listener string, entry proto.Reminder, found *Revision, headStart time.Duration,
) proto.Version {
	age := r.Earliest.Sub(entry.Since.Time())
	switch {
	case r.Awaits(found, listener):
		// Check at least once per claimTimeout. During a long head start, another consumer may claim the session by its
		// ID, and then fail to acknowledge it.
		return min(proto.VersionAt(found.claimableAt(headStart)), proto.VersionAt(r.Now.Add(claimTimeout)))
	case found != nil && !found.IsLive():
		return 0
	case found != nil && found.Listener == listener && cmp.Or(found.RemindedUntil, entry.Until) == entry.Until:
		wait := maxReminderWait
		if deadline, ok := found.Deadline(); ok {
			wait = min(wait, max(deadline.Sub(r.Now), time.Millisecond))
		}
		return proto.VersionAt(r.Now.Add(wait))
	case age < TTLSlack: // the write that came with the reminder may still be in flight
		return proto.VersionAt(r.Now.Add(max(age, time.Second)))
	}
	return 0
}

// Awaits reports whether a record, which may be nil, is an ended session that listener has yet to acknowledge.
func (r Common) Awaits(found *Revision, listener string) bool {
	return found != nil && found.Notice != nil && found.Listener == listener &&
		r.Earliest.Before(found.noticeDeadline())
}

// MayClaim reports whether a consumer that gives others a head start can claim a record, which may be nil, now.
func (r Common) MayClaim(found *Revision, listener string, headStart time.Duration) bool {
	return r.Awaits(found, listener) && !r.Earliest.Before(found.claimableAt(headStart))
}

// noticeDeadline returns when a tombstone's notice is dropped.
func (r *Revision) noticeDeadline() time.Time { return r.Notice.Queued.Time().Add(NoticeRetention) }

// claimableAt returns when a consumer that gives others a head start can claim a tombstone's notice.
func (r *Revision) claimableAt(headStart time.Duration) time.Time {
	if r.Notice.Claimed != 0 {
		return r.Notice.Claimed.Time().Add(claimTimeout)
	}
	return r.End.At.Time().Add(headStart)
}

// Receipt identifies the claim on a tombstone's notice.
func (r *Revision) Receipt() string { return r.Key.ID + "." + r.Notice.Claimed.String() }

// Claim reserves a tombstone's notice for claimTimeout.
func (r Common) Claim(entry Stored) Plan {
	next := r.NextRecord(entry.Value)
	notice := *next.Notice
	notice.Claimed = r.nextClaim(notice.Claimed)
	next.Notice = &notice
	return r.Replace(entry, next)
}

// nextClaim returns the version of the claim that follows previous. The claim's timeout counts from that version.
func (r Common) nextClaim(previous proto.Version) proto.Version {
	return r.Clock.Next(max(previous, proto.VersionAt(r.Now)))
}

// Acknowledge removes a tombstone's notice.
func (r Common) Acknowledge(entry Stored) Plan {
	if !entry.Value.IsRevoked() {
		return r.Discard(entry)
	}
	// Keep the attributes, because the request that revoked the session may still log in again.
	next := r.NextRecord(entry.Value)
	next.Notice = nil
	return r.Replace(entry, next)
}

// Discard removes all that a tombstone has kept of its session.
func (r Common) Discard(entry Stored) Plan {
	next := r.tombstone(entry.Value)
	r.stamp(next)
	return r.Replace(entry, next)
}
