package sessiondb

import (
	"cmp"
	"context"
	"errors"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

// This file commits what the rules decide.

// rules returns the rules of the present moment.
func (t *sessionTable) rules(settings *Settings) rules {
	self := proto.Sender{Node: t.records.Node, Incarnation: t.records.Writer}
	return rules{settings: settings, self: self, now: t.records.Now(), clock: t.records.Clock}
}

// starvedAfter is the number of attempts after which a request counts as starved.
const starvedAfter = 3

// run is the loop around the rules. It reads, decides, and commits the plan by compare-and-swap, together with the
// idempotency record of the operation in ctx, if any. The first attempt may read the cache. Later ones read at Latest.
//
// run returns the last plan, even if its commit has failed, and the resulting revision.
func (t *sessionTable) run(
	ctx context.Context, read func(Level) (snapshot, error), decide func(snapshot) (plan, error),
) (p plan, result *storedRevision, err error) {
	var refusal error // may be the application's, so the engine must not interpret it
	var staged []*record.Staged[*revision]
	attempts := 0
	barrier := store.NewBarrier(t.records.Store)
	err = t.records.Txn(ctx, func(tx *record.Txn) error {
		staged = nil
		attempts++
		records, err := read(tx.Level)
		if err != nil {
			return err
		}
		records.starved = attempts > starvedAfter
		p, refusal = decide(records)
		switch {
		case len(p.sessions) > 0:
			staged, err = t.stage(ctx, tx, p)
			return err
		case !records.current:
			return record.ErrStale
		case refusal == nil: // an earlier attempt with an unknown outcome may have done the work
			return record.AwaitDurable(ctx, barrier)
		}
		return nil
	})
	for _, w := range staged {
		t.afterWrite(w.Write, err)
	}
	switch {
	case err != nil || refusal != nil:
		return p, nil, cmp.Or(err, refusal)
	case len(staged) == 0:
		return p, p.unchanged, nil
	case staged[0].Entry == nil:
		return p, superseded(staged[0].Value), nil
	}
	return p, staged[0].Entry, nil
}

// stage adds the writes of a plan to a transaction. A single write costs no more than a put.
func (t *sessionTable) stage(ctx context.Context, tx *record.Txn, p plan) ([]*record.Staged[*revision], error) {
	tx.CallerPropagates = p.quiet
	for _, w := range p.users { // first, so that admission control can tell a login from a save
		t.users.stage(tx, w)
	}
	staged := make([]*record.Staged[*revision], len(p.sessions))
	for i, w := range p.sessions {
		if !needsRelisting(w.Value) {
			staged[i] = record.Stage(tx, t.table, w)
			continue
		}
		user, err := t.users.get(ctx, w.Value.userKey(), t.want(Latest))
		if err != nil {
			return nil, err
		}
		relisted, listing, err := t.rules(nil).relist(w, user)
		if err != nil {
			return nil, err
		}
		staged[i] = record.Stage(tx, t.table, relisted)
		t.users.stage(tx, listing)
	}
	tx.Require(p.notices...)
	if record.OperationFrom(ctx) == nil {
		return staged, nil
	}
	var result any // none for a deletion
	if first := staged[0].Value; !first.isTombstone() {
		result = view(&storedRevision{Value: first})
	}
	return staged, tx.ApplyOnce(ctx, result)
}

// errOvertaken ends a run after its first attempt.
var errOvertaken = errors.New("another write came first")

// commitOnce commits a plan that is no request's own. It returns record.ErrStale if its records are not current.
func (t *sessionTable) commitOnce(ctx context.Context, p plan) (*storedRevision, error) {
	read := func(level Level) (snapshot, error) {
		if level == Latest {
			return snapshot{}, errOvertaken
		}
		return snapshot{}, nil
	}
	_, result, err := t.run(record.WithoutOperation(ctx), read, func(snapshot) (plan, error) { return p, nil })
	if errors.Is(err, errOvertaken) {
		return nil, record.ErrStale
	}
	return result, err
}

// superseded returns the entry for a write that was applied, but may not be the latest one.
func superseded(written *revision) *storedRevision {
	r := newRevision(written.key, written.Session) // written may be in the cache
	r.superseded = true
	return &storedRevision{Value: r}
}

// rewrite replaces base with next, which has the same content: only its access time, route or lease may differ. It
// returns store.ErrConflict if base is not current.
func (t *sessionTable) rewrite(
	ctx context.Context, base *storedRevision, next *proto.Session, notification proto.Notification,
) (*storedRevision, error) {
	if base.Value.superseded {
		return nil, record.ErrStale
	}
	_, invalidates := notification.(proto.Invalidate)
	write := t.rules(nil).newWrite(base.Value.key, base, next, notification)
	return t.commitOnce(ctx, plan{sessions: []revisionWrite{write}, quiet: !invalidates})
}

// afterWrite updates the lock queues, watches, expiry timers and the user's list after a write that returned err.
func (t *sessionTable) afterWrite(w revisionWrite, err error) {
	next := w.Value
	switch {
	case errors.Is(err, ErrOutcomeUnknown):
		t.locks.noteAmbiguousWrite(next.Version)
		if next.End != nil {
			t.mayHaveEnded(w.Key)
		}
		return
	case err != nil:
		return
	case next.End != nil:
		t.ended(w.Key)
		if next.isTombstone() && next.User == "" { // a revocation has already emptied the list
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
