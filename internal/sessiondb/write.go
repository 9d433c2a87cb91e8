package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/turn"
	"klatch/proto"
	"klatch/store"
)

// This file commits what the rules decide.

// rules returns the rules of the present moment.
func (t *sessionTable) rules() commonRules {
	self := proto.Sender{Node: t.records.Node, Incarnation: t.records.Writer}
	present := t.records.Skew.Now()
	return commonRules{
		self: self, now: present.Latest, earliest: present.Earliest, shared: t.records.Skew.Shared(t.records.Now()),
		clock: t.records.Clock,
	}
}

// starvedAfter is the number of attempts after which a request counts as starved: other writers keep winning the
// compare-and-swap. A starved login takes the session's lock, and a starved logout writes unconditionally.
const starvedAfter = 3

// run is the loop around the rules. It reads, decides, and commits the plan by compare-and-swap, together with the
// idempotency record of the operation in ctx, if any. The first attempt may read the cache. Later ones read at Latest.
//
// run returns the last plan, even if its commit has failed, and the resulting revision.
func (t *sessionTable) run(
	ctx context.Context, read func(Level) (fetched, error), decide func(fetched) (plan, error),
) (p plan, result *storedRevision, err error) {
	// A refusal may be any error from the application's Change. Keep it from Retry, which could take it for a conflict.
	var refusal error
	attempts := 0
	barrier := store.NewBarrier(t.records.Store)
	err = record.Retry(ctx, func(level Level) error {
		records, err := read(level)
		if err != nil {
			return err
		}
		attempts++
		records.starved = attempts > starvedAfter
		p, refusal = decide(records)
		switch {
		case len(p.sessions) > 0:
			result, err = t.commit(ctx, level, p, record.OperationFrom(ctx) != nil)
		case errors.Is(refusal, errOvertaken):
			// The save with the whole snapshot gets the final result. Requests overlap most when a node is behind, so
			// reading the store here would add work just when there is no time for it.
		case !records.current:
			err = record.ErrStale
		case refusal == nil:
			// There is nothing to write, perhaps because an earlier attempt with an unknown outcome has done the work.
			// That write is readable, but it must also be durable before it is acknowledged.
			result = p.unchanged
			err = record.AwaitDurable(ctx, barrier)
			for _, w := range p.reminders {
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

// commit writes a plan atomically and returns its result, or store.ErrConflict if it rests on records that are not
// current. level is that of its reads. If once is set, commit includes the idempotency record of the operation in ctx.
// A single write costs no more than a put.
func (t *sessionTable) commit(ctx context.Context, level Level, p plan, once bool) (*storedRevision, error) {
	var result *storedRevision
	err := t.withReminders(ctx, p, once, func() (err error) {
		result, err = t.commitRecords(ctx, level, p, once)
		return err
	})
	if err != nil {
		return nil, err
	}
	return result, nil
}

// commitRecords is commit without the reminders.
func (t *sessionTable) commitRecords(ctx context.Context, level Level, p plan, once bool) (*storedRevision, error) {
	loginUsers := len(p.users)
	own, err := t.relist(ctx, &p)
	if own != nil {
		defer own.End()
	}
	if err != nil {
		return nil, err
	}
	var first *record.Staged[*revision]
	err = t.records.TryTxn(ctx, level, func(tx *record.Txn) error {
		tx.Exempt = p.logsOut
		tx.CallerPropagates = p.quiet
		// Admission control classifies a transaction by its first write. A login starts with the user's record, and a
		// save with the session's, so that a flood of one does not shed the other.
		t.users.stage(tx, p.users[:loginUsers])
		for _, w := range p.sessions {
			first = cmp.Or(first, record.Stage(tx, t.table, w))
		}
		t.users.stage(tx, p.users[loginUsers:])
		switch {
		case !once:
			return nil
		case first.Value.isTombstone():
			return tx.ApplyOnce(ctx, nil)
		}
		return tx.ApplyOnce(ctx, view(&storedRevision{Value: first.Value}))
	})
	if own != nil && errors.Is(err, store.ErrConflict) {
		own.Conflicted() // so that the peers wait for the next attempt
	}
	for _, w := range p.sessions {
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
// only once there is a plan, so relist reads the user itself instead of finding it in fetched.
//
// If the user's record must change, relist waits for a turn on it. The caller must end that turn, even after an error.
func (t *sessionTable) relist(ctx context.Context, p *plan) (*turn.Turn, error) {
	i := slices.IndexFunc(p.sessions, func(w revisionWrite) bool { return needsRelisting(w.Value) })
	if i < 0 {
		return nil, nil
	}
	w := &p.sessions[i] // a plan has at most one live session
	amend := func() error {
		user, err := t.users.get(ctx, w.Value.userKey(), t.want(Latest))
		if err != nil {
			return err
		}
		return p.relist(w, user)
	}
	planned := p.users
	if err := amend(); err != nil || len(p.users) == len(planned) {
		return nil, err
	}
	own := t.users.turns.AwaitUrgent(ctx, w.Value.userKey())
	if !own.Waited() {
		return own, nil
	}
	p.users = planned // other writers have replaced the revision
	return own, amend()
}

// superseded returns the entry for a write that was applied, but may not be the latest one.
func superseded(written *revision) *storedRevision {
	r := newRevision(written.key, written.Session) // a copy, because other requests may share written
	r.superseded = true
	return &storedRevision{Value: r}
}

// rewrite replaces base with next, which has the same content: only its access time, route, lease or remember token
// may differ. It returns store.ErrConflict if base is not current.
func (t *sessionTable) rewrite(
	ctx context.Context, base *storedRevision, next *proto.Session, notification proto.Notification,
) (*storedRevision, error) {
	if base.Value.superseded {
		return nil, record.ErrStale
	}
	_, invalidates := notification.(proto.Invalidate)
	p := t.rules().replace(base, next, notification)
	p.quiet = !invalidates
	return t.commit(ctx, Latest, p, false)
}

// afterWrite updates the lock queues, watches, expiry timers, quota and user's list after a write that returned err.
func (t *sessionTable) afterWrite(w revisionWrite, err error) {
	next := w.Value
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		t.locks.noteAmbiguousWrite(next.Version)
		if !next.isLive() {
			t.mayHaveEnded(w.Key)
		}
		return
	case err != nil:
		return
	case !next.isLive():
		t.ended(w.Key)
		if w.Base == nil {
			t.records.Quotas.Count(w.Key.Tenant, quota.Ended, next.retained())
			return
		}
		t.records.Quotas.Count(w.Key.Tenant, quota.Ended, next.retained()-w.Base.Value.retained())
		if next.isTombstone() && !next.isRevoked() { // a revocation has already emptied the user's list
			t.unlistLater(w.Base.Value)
		}
		return
	}
	t.scheduleExpiry(next)
	switch {
	case w.Base == nil:
	case changesTerms(w.Base, next.Session):
		t.wake(w.Key)
	case w.Base.Value.Lease != nil && next.Lease == nil:
		t.locks.wake(w.Key)
	}
}
