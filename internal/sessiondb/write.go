package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/turn"
	"klatch/proto"
	"klatch/store"
)

// This file holds the loop of every write: it reads, lets the rules decide, and commits their plan.

// ErrOutcomeUnknown means that a write may or may not have been applied. Package klatch/session exports it.
var ErrOutcomeUnknown = record.ErrOutcomeUnknown

// rules returns the rules of the present moment.
func (t *sessionTable) rules() rules.Common {
	self := proto.Sender{Node: t.records.Node, Incarnation: t.records.Writer}
	present := t.records.Skew.Now()
	return rules.Common{
		Self: self, Now: present.Latest, Earliest: present.Earliest, Shared: t.records.Skew.Shared(t.records.Now()),
		Clock: t.records.Clock,
	}
}

// rules returns the rules of the present moment for the manager's tenant and application.
func (m *Manager) rules() rules.Rules {
	return rules.Rules{Common: m.sessions.rules(), Settings: &m.settings, Application: m.application}
}

// starvedAfter is the number of attempts after which a request counts as starved: other writers keep winning the
// compare-and-swap. A starved login takes the session's lock, and a starved logout writes unconditionally.
const starvedAfter = 3

// run is the loop around the rules. It reads, decides, and commits the plan by compare-and-swap, together with the
// idempotency record of the operation in ctx, if any. The first attempt may read the cache. Later ones read at Latest.
//
// run returns the last plan, even if its commit has failed, and the resulting revision.
func (t *sessionTable) run(
	ctx context.Context, read func(Level) (rules.Fetched, error), decide func(rules.Fetched) (rules.Plan, error),
) (p rules.Plan, result *storedRevision, err error) {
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
		records.Starved = attempts > starvedAfter
		p, refusal = decide(records)
		switch {
		case len(p.Sessions) > 0:
			result, err = t.commit(ctx, level, p, record.OperationFrom(ctx) != nil)
		case errors.Is(refusal, rules.ErrOvertaken):
			// The save with the whole snapshot gets the final result. Requests overlap most when a node is behind, so
			// reading the store here would add work just when there is no time for it.
		case !records.Current:
			err = record.ErrStale
		case refusal == nil:
			// There is nothing to write, perhaps because an earlier attempt with an unknown outcome has done the work.
			// That write is readable, but it must also be durable before it is acknowledged.
			result = entryOf(p.Unchanged)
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

// reread is like readChain for a session that the request has already read as base. It avoids the store if base, or a
// cached revision that differs only by a touch, is likely to be current. The compare-and-swap detects if it is not.
func (t *sessionTable) reread(ctx context.Context, base *storedRevision, level Level) (rules.Fetched, error) {
	if !t.outdated(base) {
		if touched := t.touchedSince(base); touched != nil {
			return rules.Fetched{Chain: rules.Chain{forRules(touched)}}, nil
		}
		if level != Latest {
			return rules.Fetched{Chain: rules.Chain{forRules(base)}}, nil
		}
	}
	return t.readChain(ctx, base.Value.Key, Latest)
}

// touchedSince returns the cached revision if only touches separate it from base, and otherwise nil. A request's save
// often races with its own touch.
func (t *sessionTable) touchedSince(base *storedRevision) *storedRevision {
	newer := t.table.Newer(base.Value.Key, base)
	if newer == nil || newer.Value.Changed != base.Value.Changed {
		return nil
	}
	if base.Value.Lease != nil || newer.Value.Lease != nil || !newer.Value.IsLive() {
		return nil
	}
	return newer
}

// commit writes a plan atomically and returns its result, or store.ErrConflict if it rests on records that are not
// current. level is that of its reads. If once is set, commit includes the idempotency record of the operation in ctx.
// A single write costs no more than a put.
func (t *sessionTable) commit(ctx context.Context, level Level, p rules.Plan, once bool) (*storedRevision, error) {
	if len(p.Reminders) == 0 {
		return t.commitRecords(ctx, level, p, once)
	}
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
func (t *sessionTable) commitRecords(
	ctx context.Context, level Level, p rules.Plan, once bool,
) (*storedRevision, error) {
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
		t.users.stage(tx, p.Users[:loginUsers])
		for _, w := range p.Sessions {
			first = cmp.Or(first, record.Stage(tx, t.table, writeOf(w)))
		}
		t.users.stage(tx, p.Users[loginUsers:])
		switch {
		case !once:
			return nil
		case first.Value.IsTombstone():
			return tx.ApplyOnce(ctx, nil)
		}
		return tx.ApplyOnce(ctx, view(&storedRevision{Value: first.Value}))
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
// If the user's record must change, relist waits for a turn on it. The caller must end that turn, even after an error.
func (t *sessionTable) relist(ctx context.Context, p *rules.Plan) (*turn.Turn, error) {
	i := slices.IndexFunc(p.Sessions, func(w rules.Write) bool { return rules.NeedsRelisting(w.Value) })
	if i < 0 {
		return nil, nil
	}
	w := &p.Sessions[i] // a plan has at most one live session
	amend := func() error {
		user, err := t.users.get(ctx, w.Value.UserKey(), t.want(Latest))
		if err != nil {
			return err
		}
		return p.Relist(w, userForRules(user))
	}
	planned := p.Users
	if err := amend(); err != nil || len(p.Users) == len(planned) {
		return nil, err
	}
	own := t.users.turns.AwaitUrgent(ctx, w.Value.UserKey())
	if !own.Waited() {
		return own, nil
	}
	p.Users = planned // other writers have replaced the revision
	return own, amend()
}

// superseded returns the entry for a write that was applied, but may not be the latest one.
func superseded(written *rules.Revision) *storedRevision {
	r := rules.NewRevision(written.Key, written.Session) // a copy, because other requests may share written
	r.Superseded = true
	return &storedRevision{Value: r}
}

// rewrite replaces base with next, which has the same content: only its access time, route, lease or remember token
// may differ. It returns store.ErrConflict if base is not current.
func (t *sessionTable) rewrite(
	ctx context.Context, base *storedRevision, next *proto.Session, notification proto.Notification,
) (*storedRevision, error) {
	if base.Value.Superseded {
		return nil, record.ErrStale
	}
	_, invalidates := notification.(proto.Invalidate)
	p := t.rules().Replace(forRules(base), next, notification)
	p.Quiet = !invalidates
	return t.commit(ctx, Latest, p, false)
}

// afterWrite updates the lock queues, watches, expiry timers, quota and user's list after a write that returned err.
func (t *sessionTable) afterWrite(w rules.Write, err error) {
	next := w.Value
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		t.locks.noteAmbiguousWrite(next.Version)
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
		t.locks.wake(w.Key)
	}
}

// announcePlan announces the logouts of a plan that has succeeded. A new ID or another user is a logout too, because
// the old cookie must not get its former role back.
func (t *sessionTable) announcePlan(p rules.Plan, read rules.Fetched) {
	for _, w := range p.Sessions {
		if w.Base.Value != nil && w.Base.Value.IsLive() && (!w.Value.IsLive() || w.Value.Nonce != w.Base.Value.Nonce) {
			t.announceEnd(w.Base.Value)
		}
	}
	for _, w := range p.Users {
		if old := w.Base.Value; !old.Lost && w.Next.Epoch != old.Epoch {
			t.announceRevocation(w.Key, old, w.Next)
		}
	}
	if p.Repeated { // the earlier attempt may not have learned its outcome
		for _, entry := range read.Chain {
			if !entry.Value.IsLive() {
				t.announceEnd(entry.Value)
			}
		}
	}
}
