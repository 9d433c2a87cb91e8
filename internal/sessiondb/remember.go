package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// A "remember me" cookie logs its browser in again once the session has expired. Frameworks check only its signature,
// so it would also undo every logout. A client therefore ties the cookie to a remember token, and believes it only
// while that token lives.
//
// A token is stored as an empty session of its user, so a revocation ends it like any other. No application sees it as
// a session. The sessions of its device name it in Remember, and whatever logs one of them out ends the token
// first: in the other order, a request in between would be logged in again.

const (
	// tokenMark starts the secret of a token, so that nodes that do not know tokens accept none as a cookie.
	tokenMark = "\x01"
	// evictedTokenLife is how long the token of an evicted session can still be taken over; see Manager.evictToken.
	evictedTokenLife = 10 * time.Second
	// takeoverWait is how long a check of such a token waits for that, and takeoverPoll how often it looks.
	takeoverWait, takeoverPoll = time.Second, 25 * time.Millisecond
)

// tokens returns a manager for the remember tokens of m's application. They have a limit of their own for each user.
func (m *Manager) tokens() *Manager {
	other := *m
	other.application = m.application.Tokens()
	other.settings.MaxSessions = max(m.settings.MaxSessions, defaultMaxSessions)
	other.settings.OverLimit = rules.DropOldest
	return &other
}

func tokenID(token Secret) string { return (tokenMark + token).ID() }

// Remembered returns the user and the idle timeout of a remember token, and restarts that timeout. It returns
// ErrNotFound if the token has ended, or a store error.
func (m *Manager) Remembered(ctx context.Context, token Secret) (user string, idle time.Duration, err error) {
	for waited := time.Duration(0); waited < takeoverWait; waited += takeoverPoll {
		s, err := m.tokens().Load(ctx, tokenID(token), LoadOptions{Level: Latest})
		if err != nil {
			return "", 0, err
		}
		if s.Absolute() == 0 { // see evictToken
			return s.User(), s.Idle(), nil
		}
		// Another tab of the same browser may be logging in with it.
		if err := clock.Sleep(ctx, takeoverPoll); err != nil {
			return "", 0, err
		}
	}
	return "", 0, rules.ErrNotFound
}

// Forget ends a remember token. It is not an error if there is none.
func (m *Manager) Forget(ctx context.Context, token Secret) error {
	return m.endToken(ctx, tokenID(token))
}

// endToken ends the token with the given ID, unless that is empty.
func (m *Manager) endToken(ctx context.Context, id string) error {
	if id == "" {
		return nil
	}
	_, err := m.For(rules.Application{}).tokens().Delete(record.WithoutOperation(ctx), id)
	return err
}

// IssueToken creates a remember token for the user of a session, in place of the session's previous token. proof is as
// in LoadOptions. IssueToken is idempotent. It returns ErrGone if the session has ended or has no user, and otherwise
// the errors of Create.
func (m *Manager) IssueToken(ctx context.Context, id, proof string, token Secret, idle time.Duration) error {
	owner, err := m.loggedIn(ctx, id, proof, Latest)
	if err != nil {
		return err
	}
	tokens := m.tokens()
	tokens.application = tokens.application.OrNamed(owner.Value.Application.String())
	draft := Draft{Secret: tokenMark + token, Request: id, User: owner.Value.User, Idle: idle, Absolute: rules.Never}
	if _, err := tokens.Create(ctx, draft); err != nil {
		return err
	}
	// If this fails, the token stays unlinked, but no browser gets its cookie.
	return m.link(ctx, id, proof, owner.Value.User, tokenID(token))
}

// UseToken links a session to the remember token that has just logged it in. If the token has ended since the request
// checked it, that login has undone a logout. UseToken then ends the session, and returns ErrLoggedOut. It is no error
// if only the session has ended, because the login of another tab may have evicted it.
func (m *Manager) UseToken(ctx context.Context, id, proof string, token Secret) error {
	owner, err := m.loggedIn(ctx, id, proof, Latest)
	if err != nil && !errors.Is(err, rules.ErrGone) {
		return err
	}
	_, err = m.tokens().Update(ctx, tokenID(token), LoadOptions{Level: Latest}, Request{}, func(s *Session) error {
		if owner != nil && s.User() != owner.Value.User {
			return rules.ErrGone
		}
		return s.SetTimeouts(0, rules.Never) // undoes evictToken
	})
	switch {
	case errors.Is(err, rules.ErrNotFound), errors.Is(err, rules.ErrGone):
		_, err = m.DeleteWith(ctx, id, rules.DeleteOptions{Proof: proof})
		return cmp.Or(err, rules.ErrLoggedOut)
	case err != nil || owner == nil:
		return err
	}
	if err := m.link(ctx, id, proof, owner.Value.User, tokenID(token)); !errors.Is(err, rules.ErrGone) {
		return err
	}
	return nil
}

// loggedIn returns the live record of a session that has a user, and to which the request may save.
func (m *Manager) loggedIn(ctx context.Context, id, proof string, level Level) (*storedRevision, error) {
	read, err := m.readChain(ctx, id, rules.ParseOrigin(proof).ID, level)
	if err != nil {
		return nil, goneIfNotFound(err)
	}
	now := m.Now()
	if err := read.Chain.Writable(m.sessions.accessTo(read.Chain[0].Value, m.Begin(now), proof), now); err != nil {
		return nil, err
	}
	if live := read.Chain.Last(); live.Value.User != "" {
		return entryOf(live), nil
	}
	return nil, fmt.Errorf("%w: it has no user", rules.ErrGone)
}

// link makes a session of user name a token. That is no change of the session, so it conflicts with no request.
func (m *Manager) link(ctx context.Context, id, proof, user, token string) error {
	return record.Retry(ctx, func(Level) error {
		entry, err := m.loggedIn(ctx, id, proof, Latest)
		switch {
		case err != nil:
			return err
		case entry.Value.User != user:
			return rules.ErrUserChanged
		case entry.Value.RememberToken() == token:
			return nil
		}
		if err := m.endToken(ctx, entry.Value.RememberToken()); err != nil {
			return err
		}
		next := m.rules().NextRecord(entry.Value)
		next.Remember = &proto.RememberMe{Token: token}
		_, err = m.sessions.rewrite(ctx, entry, next, proto.Touched{Key: entry.Value.Key, Version: next.Version})
		return err
	})
}

// endTokenBeforeDelete ends the token of the session that d is about to end.
func (m *Manager) endTokenBeforeDelete(ctx context.Context, read rules.Fetched, d rules.Deletion) error {
	last := read.Chain.Last().Value
	if last.RememberToken() == "" || !last.IsLive() {
		return nil
	}
	p, _ := m.rules().Delete(read, d) // the caller gets any refusal from its own call
	if len(p.Sessions) == 0 || p.Sessions[0].Key != last.Key {
		return nil
	}
	if d.Evicts && m.evictToken(ctx, last.RememberToken()) == nil {
		return nil
	}
	return m.endToken(ctx, last.RememberToken())
}

// evictToken ends the token of an evicted session, unless a request that has already checked it goes on to use it. With
// a limit of one session, a browser that has restarted logs in by its token, and that login evicts its own earlier
// session. Only such a token has an absolute timeout.
func (m *Manager) evictToken(ctx context.Context, id string) error {
	_, err := m.For(rules.Application{}).tokens().Update(ctx, id, LoadOptions{Passive: true}, Request{Passive: true},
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
		return m.endToken(ctx, last.RememberToken())
	}
	return nil
}
