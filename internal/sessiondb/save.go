package sessiondb

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/telemetry/tracing"
	"klatch/proto"
)

// ErrOutcomeUnknown means that a write may or may not have been applied. Package klatch/session exports it.
var ErrOutcomeUnknown = record.ErrOutcomeUnknown

// SaveTimeout bounds the duration of a save.
const SaveTimeout = 10 * time.Second

// SaveTimeoutWithLock is like SaveTimeout for a save that may have to wait for another request's lock. It is longer
// only if the setting session.lock-wait would leave less than half of that time for the save itself.
func (m *Manager) SaveTimeoutWithLock() time.Duration {
	return max(SaveTimeout, m.Settings.LeaseWait+SaveTimeout/2)
}

// Commit saves the changes in s by the rule in rules/validate.go, and updates s with the result. [Session.LastSave]
// says whether they were dropped. The first Commit of a session returned by Start creates it. Nothing is written if
// nothing has changed.
//
// Commit returns a ConflictError, ErrGone, ErrLocked, ErrLockLost, ErrTooLarge, ErrTooMany, ErrInvalid or a store
// error, in which case nothing was written. If the request has lost a race, a RaceError wraps that error.
// After ErrOutcomeUnknown, reload the session to find out whether the write
// was applied.
func (m *Manager) Commit(ctx context.Context, s *Session, req Request) error {
	fork := s.fork()
	if fork.view.IsNew() {
		return m.saveNew(ctx, s, fork.view.Draft, req)
	}
	if !fork.view.HasChanges() && req.Change == nil && req.IfMatch == 0 && !req.Release {
		return nil
	}
	saved, v, err := m.save(ctx, fork, req)
	if err != nil {
		return fmt.Errorf("saving the session: %w", err)
	}
	before := fork.view
	fork.view.Advance(table.ForRules(saved), v)
	if req.Release {
		fork.DropLease()
	}
	s.join(fork, before)
	return nil
}

// save saves a view that no other goroutine uses, and returns the stored revision. If another request holds the lock,
// save waits for it and releases it in the same write.
func (m *Manager) save(
	ctx context.Context, s *Session, public Request,
) (saved *table.Entry, v rules.Verdict, err error) {
	ctx, span := tracing.Start(ctx, "save session")
	req := new(s.propose(Login{Request: public}))
	req.Polls = m.Locker().Polls(req.Wait)
	defer func() {
		err = m.Rules().Lose(req, err)
		m.Reports.NoteRace(req, saved, &v.Result, err)
		span.Fail(err)
		span.End()
	}()
	saved, v, err = m.trySave(ctx, req, s)
	if !errors.Is(err, rules.ErrLocked) || s.lease != nil {
		return saved, v, err
	}
	lease, err := m.awaitLock(ctx, req, locks.Options{Proof: s.Proof(), Passive: req.Passive})
	if err != nil {
		return nil, rules.Verdict{}, err
	}
	defer lease.Release(ctx) //nolint:errcheck // a no-op unless the save fails
	req.Release = true
	return m.trySave(ctx, req, lease.Session)
}

// trySave runs the rules for a save, starting from the revision of the view from, and under its lease if it has one.
func (m *Manager) trySave(
	ctx context.Context, req *rules.Proposal, from *Session,
) (saved *table.Entry, _ rules.Verdict, err error) {
	req.Lock = rules.HeldLease{Token: req.Lease, Release: req.Release && req.Lease != 0}
	if from.lease != nil {
		if req.Lock, err = from.lease.BeginSave(req.Release); err != nil {
			return nil, rules.Verdict{}, err
		}
		defer func() { from.lease.EndSave(req.Release && saved != nil, err) }() // even if Change panics
	}
	// A lease does not prove that a revision is current, because another node may have taken the lease over. But a
	// request that has changed nothing has no write to lose, so it need not confirm the revision with a store read.
	trusted := from.lease != nil && !from.view.HasChanges() && req.ID == ""
	base := table.EntryOf(from.view.Base)
	read := func(level Level) (rules.Fetched, error) {
		records, err := m.Sessions.Reread(ctx, base, level)
		if err != nil {
			return records, table.GoneIfNotFound(err)
		}
		base = table.EntryOf(records.Chain[0])
		records.Current = records.Current || trusted
		m.Locker().Inspect(&records, req.Lock)
		return records, nil
	}
	decide := func(records rules.Fetched) (rules.Plan, error) { return m.Rules().Save(records, req) }
	p, saved, err := m.Sessions.Run(ctx, read, decide)
	if err == nil && p.Repeated {
		return nil, rules.Verdict{}, record.ErrApplied
	}
	if err == nil {
		m.Reports.NoteWrite(req, p, saved)
	}
	return saved, p.Verdict, err
}

// lose is like [rules.Rules.Lose], and also lists the conflict. cause must not be nil.
func (m *Manager) lose(req *rules.Proposal, cause error) error {
	err := m.Rules().Lose(req, cause)
	m.Reports.NoteConflict(req.Response.Route, nil, err)
	return err
}

// Update loads a session and commits it with change as [rules.Request.Change]. If change fails on the latest revision,
// Update returns that error. Other errors are as for Load and Commit.
func (m *Manager) Update(
	ctx context.Context, id string, load LoadOptions, req Request, change func(*Session) error,
) (*Session, error) {
	// Do not expand the attributes. The save may wait for the store or the lock until the cache entry is evicted, and
	// no budget would then count their memory.
	load.Lazy = true
	load.locked = req.Lease != 0
	req.Change = Change(rememberFailure(change))
	s, err := m.loadInto(ctx, new(Session), id, load)
	if err != nil {
		return nil, m.lose(&rules.Proposal{Login: Login{Request: req}}, err)
	}
	req.Visited = load.use().IsFirstReturn(s.view.Base.Value) // the load's touch is only best effort
	saved, v, err := m.save(ctx, s, req)
	if err != nil {
		return nil, fmt.Errorf("saving the session: %w", err)
	}
	s.view.Rebase(table.ForRules(saved))
	s.view.LastSave = v.Result
	return s, nil
}

// rememberFailure wraps change so that it is not called again on a revision for which it has failed. After a failure on
// a cached revision, the write loop reads the store, and usually finds the same revision.
func rememberFailure(change func(*Session) error) func(*Session) error {
	var version proto.Version
	var err error
	return func(s *Session) error {
		if err == nil || version != s.view.Record.Version {
			version = s.view.Record.Version
			err = change(s)
		}
		return err
	}
}

// Settle waits until no node can serve what this node's writes have replaced. It takes a round trip, or up to three
// seconds if a peer has just become unreachable, and fails only if ctx is done first.
func (m *Manager) Settle(ctx context.Context) error { return m.Records.Settle(ctx) }

// SettleSave is like Settle, but cannot be canceled. It also covers the versions before saved, which may be nil.
func (m *Manager) SettleSave(saved *Session) {
	// A retried save writes nothing, and the node that served its first attempt may have failed before it published the
	// invalidation.
	if saved != nil {
		m.Records.Publish(proto.Invalidate{Key: m.Key(saved.ID()), Version: saved.Version()})
	}
	m.Records.Propagate(true)
}
