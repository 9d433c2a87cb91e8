package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/reminder"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// This file decides when the reminders of a plan are written: before its commit, or concurrently with it.

// logoutWait is how long the end of a session waits for its listener's queue.
const logoutWait = 500 * time.Millisecond

// withReminders calls commit, and adds the reminders of p. once is as for [Sessions.Commit].
//
// A reminder on which a session depends is durable before the commit, so that no crash can separate them. An optional
// one shares the commit's round trip.
func (t *Sessions) withReminders(ctx context.Context, p rules.Plan, once bool, commit func() error) error {
	if len(p.Sessions) == 1 && p.Sessions[0].Base.Value == nil && !once {
		return t.createWithReminder(ctx, p.Reminders[0], commit)
	}
	pending := make([]*reminder.Pending, len(p.Reminders))
	for i, w := range p.Reminders {
		pending[i] = t.remind(w)
		switch {
		case w.Optional:
		case p.LogsOut:
			if !t.awaitBriefly(ctx, w, pending[i]) {
				p.MarkUnreminded(w.ID)
			}
		default:
			if err := pending[i].Wait(ctx); err != nil {
				return err
			}
		}
	}
	err := commit()
	for i, w := range p.Reminders {
		if w.Optional && (err == nil || errors.Is(err, record.ErrOutcomeUnknown)) {
			t.awaitBriefly(ctx, w, pending[i])
		}
	}
	return err
}

// createWithReminder writes a new session and its reminder concurrently. A crash may leave the session without one, but
// then it has not been acknowledged, and a retry adds the reminder.
func (t *Sessions) createWithReminder(ctx context.Context, w rules.ReminderWrite, commit func() error) error {
	var pending *reminder.Pending
	if !t.records.Quotas.Scarce(w.Tenant, quota.Sessions) { // refused sessions must not fill the queue
		pending = t.remind(w)
	}
	if err := commit(); err != nil {
		if errors.Is(err, record.ErrOutcomeUnknown) {
			t.remindLater(w)
		}
		return err
	}
	if pending == nil {
		pending = t.remind(w)
	}
	return t.awaitForCreated(ctx, w, pending)
}

// awaitForCreated waits for the reminder of a session that is already in the store.
func (t *Sessions) awaitForCreated(ctx context.Context, w rules.ReminderWrite, pending *reminder.Pending) error {
	if err := pending.Wait(ctx); err != nil {
		t.remindLater(w)
		return fmt.Errorf("%w: %v", record.ErrOutcomeUnknown, err)
	}
	return nil
}

// awaitBriefly waits for a reminder that must not fail or hold up a logout, and reports whether it is durable.
func (t *Sessions) awaitBriefly(ctx context.Context, w rules.ReminderWrite, pending *reminder.Pending) bool {
	ctx, cancel := context.WithTimeout(ctx, logoutWait)
	defer cancel()
	if pending.Wait(ctx) != nil {
		t.remindLater(w)
		return false
	}
	return true
}

// remind starts to add a reminder.
func (t *Sessions) remind(w rules.ReminderWrite) *reminder.Pending {
	return t.Reminders.Add(reminder.Name{Tenant: w.Tenant, Listener: w.Listener}, w.Reminder)
}

// remindLater keeps trying to add a reminder in the background.
func (t *Sessions) remindLater(w rules.ReminderWrite) {
	timer := proto.Key{Tenant: w.Tenant, Kind: proto.KindNotice, ID: w.ID + w.Until.String()}
	t.cleanUp(timer, func(ctx context.Context) error { return t.remind(w).Wait(ctx) })
}
