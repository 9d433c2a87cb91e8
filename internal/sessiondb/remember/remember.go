// Package remember issues and checks remember tokens.
//
// A "remember me" cookie logs its browser in again once the session has expired. Frameworks check only its signature,
// so it would also undo every logout. A client therefore ties the cookie to a remember token, and believes it only
// while that token lives.
//
// A token is stored as a session of its user, so a revocation ends it like any other. No application sees it as
// a session. The sessions of its device name it in Remember, and whatever logs one of them out also ends the token.
package remember

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/proto"
)

const (
	// tokenMark starts the secret of a token, so that nodes that do not know tokens accept none as a cookie.
	tokenMark = "\x01"
	// issuer is the only attribute of a token. It has the result of loginOf, and the ID that has asked for the token.
	issuer = "issuer"
	// takeoverWait is how long a check waits for a login to take over the token of an evicted session, and
	// takeoverPoll how often it looks.
	takeoverWait, takeoverPoll = time.Second, 25 * time.Millisecond
)

// Tokens are the remember tokens of one application. They are safe for concurrent use.
type Tokens struct{ db *sessiondb.Manager }

// Of returns the tokens of db's application.
func Of(db *sessiondb.Manager) Tokens { return Tokens{db} }

func tokenID(token sessiondb.Secret) string { return (tokenMark + token).ID() }

// Check returns the user and the idle timeout of a remember token, and restarts that timeout. It returns
// ErrNotFound if the token has ended, or a store error.
func (t Tokens) Check(ctx context.Context, token sessiondb.Secret) (user string, idle time.Duration, err error) {
	for waited := time.Duration(0); waited < takeoverWait; waited += takeoverPoll {
		s, err := t.db.ForTokens().Load(ctx, tokenID(token), sessiondb.LoadOptions{Level: record.Latest})
		if err != nil {
			return "", 0, err
		}
		if s.Absolute() == 0 { // see evictToken in package sessiondb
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
func (t Tokens) Forget(ctx context.Context, token sessiondb.Secret) error {
	return t.db.EndToken(ctx, tokenID(token))
}

// Issue creates a remember token for the user of a session, in place of the session's previous token. proof is as
// in LoadOptions. Issue is idempotent. It returns ErrGone if the session has ended or has no user, and otherwise
// the errors of Create.
func (t Tokens) Issue(ctx context.Context, id, proof string, token sessiondb.Secret, idle time.Duration) error {
	owner, err := t.loggedIn(ctx, id, proof, record.Latest)
	if err != nil {
		return err
	}
	tokens := t.db.ForTokens()
	tokens.Application = tokens.Application.OrNamed(owner.Value.Application.String())
	draft := sessiondb.Draft{
		Secret: tokenMark + token, Request: id, User: owner.Value.User, Idle: idle, Absolute: rules.Never,
		Attributes: map[string]sessiondb.Value{issuer: sessiondb.Bytes([]byte(loginOf(owner) + id))},
	}
	if _, err := tokens.Create(ctx, draft); err != nil {
		return err
	}
	// If this fails, the token stays unlinked, but no browser gets its cookie.
	return t.link(ctx, id, proof, owner.Value.User, tokenID(token))
}

// Use links a session to the remember token that has just logged it in. If the token has ended since the request
// checked it, that login has undone a logout. Use then ends the session, and returns ErrLoggedOut. It is no error
// if only the session has ended, because the login of another tab may have evicted it.
func (t Tokens) Use(ctx context.Context, id, proof string, token sessiondb.Secret) error {
	owner, err := t.loggedIn(ctx, id, proof, record.Latest)
	if err != nil && !errors.Is(err, rules.ErrGone) {
		return err
	}
	load := sessiondb.LoadOptions{Level: record.Latest}
	_, err = t.db.ForTokens().Update(ctx, tokenID(token), load, sessiondb.Request{}, func(s *sessiondb.Session) error {
		if owner != nil && s.User() != owner.Value.User {
			return rules.ErrGone
		}
		return s.SetTimeouts(0, rules.Never) // undoes evictToken in package sessiondb
	})
	switch {
	case errors.Is(err, rules.ErrNotFound), errors.Is(err, rules.ErrGone):
		_, err = t.db.DeleteWith(ctx, id, rules.DeleteOptions{Proof: proof})
		return cmp.Or(err, rules.ErrLoggedOut)
	case err != nil || owner == nil:
		return err
	}
	if err := t.link(ctx, id, proof, owner.Value.User, tokenID(token)); !errors.Is(err, rules.ErrGone) {
		return err
	}
	return nil
}

// loggedIn returns the live record of a session that has a user, and to which the request may save.
func (t Tokens) loggedIn(ctx context.Context, id, proof string, level record.Level) (*table.Entry, error) {
	read, err := t.db.ReadChain(ctx, id, rules.ParseOrigin(proof).ID, level)
	if err != nil {
		return nil, table.GoneIfNotFound(err)
	}
	now := t.db.Now()
	access := t.db.Sessions.AccessTo(read.Chain[0].Value, t.db.Sessions.Begin(now), proof)
	if err := read.Chain.Writable(access, now); err != nil {
		return nil, err
	}
	if live := read.Chain.Last(); live.Value.User != "" {
		return table.EntryOf(live), nil
	}
	return nil, fmt.Errorf("%w: it has no user", rules.ErrGone)
}

// link makes a session of user name a token. That is no change of the session, so it conflicts with no request.
func (t Tokens) link(ctx context.Context, id, proof, user, token string) error {
	return record.Retry(ctx, func(record.Level) error {
		entry, err := t.loggedIn(ctx, id, proof, record.Latest)
		switch {
		case err != nil:
			return err
		case entry.Value.User != user:
			return rules.ErrUserChanged
		case entry.Value.RememberToken() == token:
			return nil
		}
		if err := t.retire(ctx, entry, id, token); err != nil {
			return err
		}
		return t.setToken(ctx, entry, proto.RememberMe{Token: token})
	})
}

// loginOf identifies the cookie from which a session has logged in. Both logins of a double click have the same one.
func loginOf(session *table.Entry) string { return fmt.Sprint(session.Value.Parent, " ") }

// retire ends the token of a session, which a request with the given ID is about to replace with next.
//
// After a double click, two cookies can name one session, and the browser may keep the token of either response. The
// other click's token therefore stays, and next names it, so that a logout ends both.
func (t Tokens) retire(ctx context.Context, session *table.Entry, id, next string) error {
	previous := session.Value.RememberToken()
	if previous == "" || session.Value.Parent == 0 {
		return t.db.EndToken(ctx, previous)
	}
	old, err := t.db.Sessions.Read(ctx, t.db.Key(previous), record.Latest)
	if err != nil {
		return t.db.EndToken(ctx, previous)
	}
	by, _ := old.Value.Attributes.Get(issuer)
	if asker, sameLogin := strings.CutPrefix(string(by.Data), loginOf(session)); !sameLogin || asker == id {
		return t.db.EndToken(ctx, previous)
	}
	token, err := t.db.Sessions.Read(ctx, t.db.Key(next), record.Latest)
	if err != nil {
		return table.GoneIfNotFound(err)
	}
	return t.setToken(ctx, token, proto.RememberMe{Token: previous, IsToken: true})
}

func (t Tokens) setToken(ctx context.Context, entry *table.Entry, remember proto.RememberMe) error {
	next := t.db.Rules().NextRecord(entry.Value)
	next.Remember = &remember
	_, err := t.db.Sessions.Rewrite(ctx, entry, next, proto.Touched{Key: entry.Value.Key, Version: next.Version})
	return err
}
