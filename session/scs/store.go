package scs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"strings"
	"time"

	upstream "github.com/alexedwards/scs/v2"

	isession "klatch/internal/session"
	"klatch/session"
)

// Options configure a [Store]. The zero value fits a SessionManager from scs.New.
type Options struct {
	// Codec must be the Codec of the SessionManager. Default scs.GobCodec.
	Codec upstream.Codec
	// Sticky lets a node read sessions from memory. Set it if your load balancer sends all requests of a session to one node. By
	// default each request reads the store, because the cookie of scs does not contain the version that the client has seen.
	Sticky bool
}

// Store keeps the sessions of a SessionManager. It is safe for concurrent use.
type Store struct {
	sessions *isession.Manager
	codec    upstream.Codec
	level    isession.Level
	requests requests
}

var (
	_ upstream.CtxStore         = (*Store)(nil)
	_ upstream.IterableStore    = (*Store)(nil)
	_ upstream.IterableCtxStore = (*Store)(nil)
)

// contentName is the attribute that holds all values of scs.
const contentName = "scs"

// idMark is the prefix of the names that AllCtx returns. These names contain session ids. AllCtx cannot return tokens, because
// only clients have them. DeleteCtx and CommitCtx accept names and tokens. FindCtx accepts only tokens, because its argument
// comes from the client, and an id must not give access.
const idMark = "id:"

func idOf(token string) string {
	if id, ok := strings.CutPrefix(token, idMark); ok {
		return id
	}
	return isession.Secret(token).ID()
}

// New returns a store that keeps its sessions in m.
func New(m *session.Manager, opts Options) *Store {
	s := &Store{sessions: (*isession.Manager)(m), codec: opts.Codec}
	if s.codec == nil {
		s.codec = upstream.GobCodec{}
	}
	if !opts.Sticky {
		s.level = isession.Latest
	}
	return s
}

// errNothingLost means that the session has ended during a request that has changed no value.
var errNothingLost = fmt.Errorf("%w, and the request has changed no value", session.ErrGone)

// ErrorFunc is for SessionManager.ErrorFunc. It logs the error and answers with the status from [session.Status]. If the session
// has ended during a request that has changed no value, ErrorFunc does nothing. The client then gets the handler's answer without
// a cookie.
func ErrorFunc(w http.ResponseWriter, _ *http.Request, err error) {
	if errors.Is(err, errNothingLost) {
		return
	}
	log.Print(err)
	http.Error(w, "Please try again.", session.Status(err))
}

// Find is FindCtx without a context.
func (s *Store) Find(token string) (b []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// FindCtx implements scs.CtxStore.
func (s *Store) FindCtx(ctx context.Context, token string) (b []byte, found bool, err error) {
	loaded, err := s.sessions.Load(ctx, isession.Secret(token).ID(), isession.LoadOptions{Level: s.level})
	if errors.Is(err, session.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("loading the session: %w", err)
	}
	stored, found := loaded.Get(contentName)
	if !found {
		return nil, false, nil
	}
	s.requests.remember(ctx, token, stored.Data)
	s.keepAlive(ctx, token, stored.Data, time.Until(loaded.Created().Add(loaded.Absolute())))
	return bytes.Clone(stored.Data), true, nil // a clone: a codec may change its input, and other requests use these bytes
}

// Delete is DeleteCtx without a context.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }

// DeleteCtx implements scs.CtxStore. It ends the session on all nodes: see session.Manager.Delete.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	if _, err := s.sessions.Delete(ctx, idOf(token)); err != nil {
		return fmt.Errorf("ending the session: %w", err)
	}
	return nil
}

// Commit is CommitCtx without a context. It overwrites the whole session.
func (s *Store) Commit(token string, b []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, b, expiry)
}

// CommitCtx implements scs.CtxStore. If expiry has passed, it ends the session.
func (s *Store) CommitCtx(ctx context.Context, token string, b []byte, expiry time.Time) error {
	if !expiry.After(time.Now()) {
		return s.DeleteCtx(ctx, token)
	}
	ours, err := s.decode(b)
	if err != nil {
		return err
	}
	loaded, found := s.requests.lookup(ctx, token)
	found = found || strings.HasPrefix(token, idMark)
	if !found {
		err = s.create(ctx, token, b, lifetime{expiry, ours.deadline})
	}
	if found || errors.Is(err, session.ErrConflict) {
		err = s.update(ctx, token, loaded, ours, lifetime{expiry, ours.deadline})
	}
	if errors.Is(err, session.ErrGone) && loaded != nil {
		if base, failed := s.decode(loaded); failed == nil && ours.equal(base) {
			return errNothingLost
		}
	}
	if err != nil {
		return err
	}
	s.requests.remember(ctx, token, b)
	return nil
}

// create saves a new session. It fails with ErrConflict if there is already a session for this token.
func (s *Store) create(ctx context.Context, token string, b []byte, l lifetime) error {
	made, err := s.sessions.Start(isession.Draft{Secret: isession.Secret(token), Idle: session.Never})
	if err != nil {
		return err
	}
	_, latest := l.limits(made.Created())
	if err := made.SetTimeouts(0, latest); err != nil {
		return err
	}
	made.Set(contentName, isession.Bytes(b))
	return s.sessions.Commit(ctx, made, isession.CommitOptions{Conflict: isession.Strict})
}

// update merges the changes of a request into the newest state. loaded is the state that the request has loaded. If loaded is
// nil, update overwrites the whole session.
func (s *Store) update(ctx context.Context, token string, loaded []byte, ours content, l lifetime) error {
	_, err := s.sessions.Update(ctx, idOf(token), isession.LoadOptions{}, isession.CommitOptions{Conflict: isession.Merge}, func(current *isession.Session) error {
		stored, _ := current.Get(contentName)
		newest, err := s.decode(stored.Data)
		if err != nil {
			return err
		}
		base := newest
		if loaded != nil && !bytes.Equal(loaded, stored.Data) {
			if base, err = s.decode(loaded); err != nil {
				return err
			}
		}
		merged := ours.since(base).onto(newest)
		if !merged.equal(newest) {
			b, err := s.codec.Encode(merged.deadline, merged.values)
			if err != nil {
				return fmt.Errorf("encoding the session: %w", err)
			}
			current.Set(contentName, isession.Bytes(b))
		}
		if !merged.deadline.Equal(ours.deadline) {
			return nil // another request has just set a later deadline, and the limit for it
		}
		earliest, latest := l.limits(current.Created())
		if limit := current.Absolute(); earliest <= limit && limit <= latest {
			return nil
		}
		return current.SetTimeouts(0, latest)
	})
	if errors.Is(err, session.ErrNotFound) {
		return session.ErrGone
	}
	return err
}

// minExtension is the shortest time by which keepAlive extends a session.
const minExtension = 10 * time.Second

// keepAlive keeps a session alive until its request ends, because a request may take longer than the idle timeout. left is how long
// the session lives without a further request. A request without an end, such as a test's, keeps nothing alive.
func (s *Store) keepAlive(ctx context.Context, token string, loaded []byte, left time.Duration) {
	if ctx.Done() == nil {
		return
	}
	timer := time.AfterFunc(left/2, func() {
		unchanged, err := s.decode(loaded)
		if err != nil || ctx.Err() != nil {
			return
		}
		left := max(left, minExtension)
		expiry := time.Now().Add(left)
		if expiry.After(unchanged.deadline) {
			expiry = unchanged.deadline
		}
		// If it fails, the save of the request reports the error.
		if s.update(ctx, token, loaded, unchanged, lifetime{expiry, unchanged.deadline}) == nil {
			s.keepAlive(ctx, token, loaded, left)
		}
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
}

// All is AllCtx without a context.
func (s *Store) All() (map[string][]byte, error) { return s.AllCtx(context.Background()) }

// AllCtx implements scs.IterableCtxStore. The keys of the result give no access to the sessions, because they are not tokens.
// DeleteCtx and CommitCtx accept these keys. AllCtx fails with errors.ErrUnsupported if the store cannot list its records.
func (s *Store) AllCtx(ctx context.Context) (map[string][]byte, error) {
	all := map[string][]byte{}
	err := s.sessions.List(ctx, func(found *isession.Session) error {
		if stored, ok := found.Get(contentName); ok {
			all[idMark+found.ID()] = stored.Data
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// lifetime says when a session ends: at expiry if there is no further request. Requests extend the session, but not beyond
// deadline.
type lifetime struct{ expiry, deadline time.Time }

// limits returns the shortest and the longest absolute timeout that the session may have. created is when the session was made. A
// stored limit in this range stays as it is, so most requests that change nothing need no write. The range is a tenth of the
// remaining idle time.
func (l lifetime) limits(created time.Time) (earliest, latest time.Duration) {
	end := l.expiry
	if end.Before(l.deadline) {
		end = end.Add(time.Until(end) / 10)
		if end.After(l.deadline) {
			end = l.deadline
		}
	}
	return l.from(created, l.expiry), l.from(created, end)
}

// from returns the time from created to end as a limit: in whole milliseconds, and at least one second.
func (lifetime) from(created, end time.Time) time.Duration {
	return max(end.Sub(created)+time.Millisecond-1, time.Second).Truncate(time.Millisecond)
}
