package sessiondb

import (
	"context"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
)

// This file ends the remember token of a session that is logged out; see package remember. The token ends first: in the
// other order, a request in between would be logged in again.

// evictedTokenLife is how long the token of an evicted session can still be taken over; see Manager.evictToken.
const evictedTokenLife = 10 * time.Second

// ForTokens returns a manager for the remember tokens of m's application. They have a limit of their own for each user.
func (m *Manager) ForTokens() *Manager {
	other := *m
	other.Application = m.Application.Tokens()
	other.Settings = new(*m.Settings)
	other.Settings.MaxSessions = max(m.Settings.MaxSessions, users.DefaultLimit)
	other.Settings.OverLimit = rules.DropOldest
	return &other
}

// EndToken ends the token with the given ID, unless that is empty.
func (m *Manager) EndToken(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	_, err := m.For(rules.Application{}).ForTokens().Delete(record.WithoutOperation(ctx), id)
	return err
}

// endTokenBeforeDelete ends the token of the session that d is about to end.
func (m *Manager) endTokenBeforeDelete(ctx context.Context, read rules.Fetched, d rules.Deletion) error {
	last := read.Chain.Last().Value
	if last.RememberToken() == "" || !last.IsLive() {
		return nil
	}
	p, _ := m.Rules().Delete(read, d) // the caller gets any refusal from its own call
	if len(p.Sessions) == 0 || p.Sessions[0].Key != last.Key {
		return nil
	}
	if d.Evicts && m.evictToken(ctx, last.RememberToken()) == nil {
		return nil
	}
	return m.EndToken(ctx, last.RememberToken())
}

// evictToken ends the token of an evicted session, unless a request that has already checked it goes on to use it. With
// a limit of one session, a browser that has restarted logs in by its token, and that login evicts its own earlier
// session. Only such a token has an absolute timeout.
func (m *Manager) evictToken(ctx context.Context, id string) error {
	_, err := m.For(rules.Application{}).ForTokens().Update(ctx, id, LoadOptions{Passive: true}, Request{Passive: true},
		func(s *Session) error {
			return s.SetTimeouts(0, m.Now().Sub(s.LoggedIn()).Truncate(time.Second)+evictedTokenLife)
		})
	return err
}

// endTokenBeforeTransition ends the token of the session whose user t is about to log out.
func (m *Manager) endTokenBeforeTransition(ctx context.Context, old rules.Chain, t *rules.Transition) error {
	if len(old) == 0 || !old.IsLive() {
		return nil
	}
	last := old.Last().Value
	reaches := old[0].Value.IsLive() || t.View.AccessTo(old[0].Value) != rules.MayRead
	if reaches && (t.Unbind || (t.User != "" && t.User != last.User)) {
		return m.EndToken(ctx, last.RememberToken())
	}
	return nil
}
