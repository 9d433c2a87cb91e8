package table

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"slices"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table/writequeue"
	"klatch/proto"
	"klatch/store"
)

// This file holds the loop of every write: it reads, lets the rules decide, and commits their plan.

// Rules returns the rules of the present moment.
func (t *Sessions) Rules() rules.Common {
	self := proto.Sender{Node: t.records.Node, Incarnation: t.records.Writer}
	present := t.records.Skew.Now()
	return rules.Common{
		Self: self, Now: present.Latest, Earliest: present.Earliest, Shared: t.records.Skew.Shared(t.records.Now()),
		Clock: t.records.Clock,
	}
}

// StarvedAfter is the number of attempts after which a request counts as starved: other writers keep winning the
// compare-and-swap. A starved login takes the session's lock, and a starved logout writes unconditionally.
const StarvedAfter = 3

// Run is the loop around the rules. It reads, decides, and commits the plan by compare-and-swap, together with the
// idempotency record of the operation in ctx, if any. The first attempt may read the cache. Later ones read at Latest.
//
// Run returns the last plan, even if its commit has failed, and the resulting revision.
func (t *Sessions) Run(
	ctx context.Context, read func(record.Level) (rules.Fetched, error), decide func(rules.Fetched) (rules.Plan, error),
) (p rules.Plan, result *Entry, err error) {
	// A refusal may be any error from the application's Change. Keep it from Retry, which could take it for a conflict.
	var refusal error
	attempts := 0
	barrier := store.NewBarrier(t.records.Store)
	err = record.Retry(ctx, func(level record.Level) error {
		records, err := read(level)
		if err != nil {
			return err
		}
		attempts++
		records.Starved = attempts > StarvedAfter
		p, refusal = decide(records)
		switch {
		case len(p.Sessions) > 0:
			result, err = t.Commit(ctx, level, p, record.OperationFrom(ctx) != nil)
		case errors.Is(refusal, rules.ErrOvertaken):
			// The save with the whole snapshot gets the final result. Requests overlap most when a node is behind, so
			// reading the store here would add work just when there is no time for it.
		case !records.Current:
			err = record.ErrStale
		case refusal == nil:
			// There is nothing to write, perhaps because an earlier attempt with an unknown outcome has done the work.
			// That write is readable, but it must also be durable before it is acknowledged.
			result = EntryOf(p.Unchanged)
			err = record.AwaitDurable(ctx, barrier)
			for _, w := range p.Reminders {
				err = cmp.Or(err, t.awaitForCreated(ctx, w, t.remind(w)))
			}
		}
		if err == nil && refusal == nil {
			t.announcePlan(p, records)
		}
		return err
	})
	if err != nil {
		return p, nil, err
	}
	return p, result, refusal
}

// Reread is like ReadChain for a session that the request has already read as base. It avoids the store if base, or a
// cached revision that differs only by a touch, is likely to be current. The compare-and-swap detects if it is not.
func (t *Sessions) Reread(ctx context.Context, base *Entry, level record.Level) (rules.Fetched, error) {
	if !t.Outdated(base) {
		if touched := t.touchedSince(base); touched != nil {
			return rules.Fetched{Chain: rules.Chain{ForRules(touched)}}, nil
		}
		if level != record.Latest {
			return rules.Fetched{Chain: rules.Chain{ForRules(base)}}, nil
		}
	}
	return t.ReadChain(ctx, base.Value.Key, record.Latest)
}

// touchedSince returns the cached revision if only touches separate it from base, and otherwise nil. A request's save
// often races with its own touch.
func (t *Sessions) touchedSince(base *Entry) *Entry {
	newer := t.Handle.Newer(base.Value.Key, base)
	if newer == nil || newer.Value.Changed != base.Value.Changed {
		return nil
	}
	if base.Value.Lease != nil || newer.Value.Lease != nil || !newer.Value.IsLive() {
		return nil
	}
	return newer
}

// Commit writes a plan atomically and returns its result, or store.ErrConflict if it rests on records that are not
// current. level is that of its reads. If once is set, commit includes the idempotency record of the operation in ctx.
// A single write costs no more than a put.
func (t *Sessions) Commit(ctx context.Context, level record.Level, p rules.Plan, once bool) (*Entry, error) {
	if len(p.Reminders) == 0 {
		return t.commitRecords(ctx, level, p, once)
	}
	var result *Entry
	err := t.withReminders(ctx, p, once, func() (err error) {
		result, err = t.commitRecords(ctx, level, p, once)
		return err
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// commitRecords is Commit without the reminders.
func (t *Sessions) commitRecords(
	ctx context.Context, level record.Level, p rules.Plan, once bool,
) (*Entry, error) {
	loginUsers := len(p.Users)
	own, err := t.relist(ctx, &p)
	if own != nil {
		defer own.End()
	}
	if err != nil {
		return nil, err
	}
	var first *record.Staged[*rules.Revision]
	err = t.records.TryTxn(ctx, level, func(tx *record.Txn) error {
		tx.Exempt = p.LogsOut
		tx.CallerPropagates = p.Quiet
		// Admission control classifies a transaction by its first write. A login starts with the user's record, and a
		// save with the session's, so that a flood of one does not shed the other.
		t.Users.stage(tx, p.Users[:loginUsers])
		for _, w := range p.Sessions {
			first = cmp.Or(first, record.Stage(tx, t.Handle, writeOf(w)))
		}
		t.Users.stage(tx, p.Users[loginUsers:])
		switch {
		case !once:
			return nil
		case first.Value.IsTombstone():
			return tx.ApplyOnce(ctx, nil)
		}
		return tx.ApplyOnce(ctx, first.Value)
	})
	if own != nil && errors.Is(err, store.ErrConflict) {
		own.Conflicted() // so that the peers wait for the next attempt
	}
	for _, w := range p.Sessions {
		t.afterWrite(w, err)
	}
	switch {
	case err != nil:
		return nil, err
	case first.Entry == nil:
		return superseded(first.Value), nil
	}
	return first.Entry, nil
}

// relist adds a write of the user's record to p, if p would make a session outlive that record. This is rare, and known
// only once there is a plan, so relist reads the user itself instead of finding it in rules.Fetched.
//
// If the user's record must change, relist waits in its queue. The caller must end the returned place, even after an
// error.
func (t *Sessions) relist(ctx context.Context, p *rules.Plan) (*writequeue.Place, error) {
	i := slices.IndexFunc(p.Sessions, func(w rules.Write) bool { return rules.NeedsRelisting(w.Value) })
	if i < 0 {
		return nil, nil
	}
	w := &p.Sessions[i] // a plan has at most one live session
	amend := func() error {
		user, err := t.Users.Get(ctx, w.Value.UserKey(), t.Want(record.Latest))
		if err != nil {
			return err
		}
		return p.Relist(w, UserForRules(user))
	}
	planned := p.Users
	if err := amend(); err != nil || len(p.Users) == len(planned) {
		return nil, err
	}
	own := t.Users.Writers.AwaitUrgent(ctx, w.Value.UserKey())
	if !own.Waited() {
		return own, nil
	}
	p.Users = planned // other writers have replaced the revision
	return own, amend()
}

// superseded returns the entry for a write that was applied, but may not be the latest one.
func superseded(written *rules.Revision) *Entry {
	r := rules.NewRevision(written.Key, written.Session) // a copy, because other requests may share written
	r.Superseded = true
	return &Entry{Value: r}
}

// Rewrite replaces base with next, which has the same content: only its access time, route, lease or remember token
// may differ. It returns store.ErrConflict if base is not current.
func (t *Sessions) Rewrite(
	ctx context.Context, base *Entry, next *proto.Session, notification proto.Notification,
) (*Entry, error) {
	if base.Value.Superseded {
		return nil, record.ErrStale
	}
	_, invalidates := notification.(proto.Invalidate)
	p := t.Rules().Replace(ForRules(base), next, notification)
	p.Quiet = !invalidates
	return t.Commit(ctx, record.Latest, p, false)
}

// afterWrite updates the lock queues, watches, expiry timers, quota and user's list after a write that returned err.
func (t *Sessions) afterWrite(w rules.Write, err error) {
	next := w.Value
	switch {
	case errors.Is(err, record.ErrOutcomeUnknown):
		t.locks.NoteAmbiguousWrite(next.Version)
		if !next.IsLive() {
			t.mayHaveEnded(w.Key)
		}
		return
	case err != nil:
		return
	case !next.IsLive():
		t.ended(w.Key)
		if w.Base.Value == nil {
			t.records.Quotas.Count(w.Key.Tenant, quota.Ended, next.Retained())
			return
		}
		t.records.Quotas.Count(w.Key.Tenant, quota.Ended, next.Retained()-w.Base.Value.Retained())
		if next.IsTombstone() && !next.IsRevoked() { // a revocation has already emptied the user's list
			t.unlistLater(w.Base.Value)
		}
		return
	}
	t.scheduleExpiry(next)
	switch {
	case w.Base.Value == nil:
	case rules.ChangesTerms(w.Base, next.Session):
		t.wake(w.Key)
	case w.Base.Value.Lease != nil && next.Lease == nil:
		t.locks.Wake(w.Key)
	}
}

// NewNonce returns a random [proto.Session.Nonce].
func NewNonce() uint64 {
	var raw [8]byte
	rand.Read(raw[:]) // never fails
	return binary.BigEndian.Uint64(raw[:])
}
