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

	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/session"
)

// Options configure a [Store]. The zero value suits a SessionManager returned by scs.New.
type Options struct {
	// Codec must match the SessionManager's Codec. The default is scs.GobCodec.
	Codec upstream.Codec
	// Sticky allows reads from the node's cache. Set it only if the load balancer routes all requests of a session to
	// one node. By default every request reads the store, because an scs cookie carries no version with which a node
	// could detect a stale cache entry.
	Sticky bool
}

// Store implements scs.CtxStore and scs.IterableCtxStore. It is safe for concurrent use.
type Store struct {
	tenants  sessionhttp.Tenants
	codec    upstream.Codec
	level    sessiondb.Level
	requests requests
}

var (
	_ upstream.CtxStore         = (*Store)(nil)
	_ upstream.IterableStore    = (*Store)(nil)
	_ upstream.IterableCtxStore = (*Store)(nil)
)

// contentName is the attribute that holds the encoded scs session.
const contentName = "scs"

// idMark prefixes the keys that AllCtx returns. They hold session IDs, because tokens are never stored. DeleteCtx and
// CommitCtx accept these keys as well as tokens. FindCtx must not: its argument comes from the client, and an ID must
// not grant access.
const idMark = "id:"

func idOf(token string) string {
	if id, ok := strings.CutPrefix(token, idMark); ok {
		return id
	}
	return sessiondb.Secret(token).ID()
}

// New returns a Store that keeps its sessions in m.
func New(m *session.Manager, opts Options) *Store {
	s := &Store{tenants: (*sessionhttp.Handle)(m).Tenants(), codec: opts.Codec}
	if s.codec == nil {
		s.codec = upstream.GobCodec{}
	}
	if !opts.Sticky {
		s.level = sessiondb.Latest
	}
	return s
}

// errNothingLost reports that a session ended during a request that changed no value.
var errNothingLost = fmt.Errorf("%w; the request changed no value", session.ErrGone)

// ErrorFunc is an error handler for SessionManager.ErrorFunc. It logs err and responds with the status code from
// [session.Status]. If the session ended during a request that changed no value, it does nothing, and the client gets
// the handler's response without a cookie.
func ErrorFunc(w http.ResponseWriter, _ *http.Request, err error) {
	if errors.Is(err, errNothingLost) {
		return
	}
	log.Print(err)
	http.Error(w, "Please try again.", session.Status(err))
}

// Find calls [Store.FindCtx] with a background context.
func (s *Store) Find(token string) (b []byte, found bool, err error) {
	return s.FindCtx(context.Background(), token)
}

// FindCtx returns the encoded session for token. If there is none, or it has expired, found is false and err is nil.
// The session is kept alive until ctx is done.
func (s *Store) FindCtx(ctx context.Context, token string) (b []byte, found bool, err error) {
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return nil, false, err
	}
	if sessiondb.Secret(token).IsWeak() { // an application may take the token from anywhere, not only from a cookie
		return nil, false, nil
	}
	loaded, err := db.Load(ctx, sessiondb.Secret(token).ID(), sessiondb.LoadOptions{Level: s.level})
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
	s.requests.remember(ctx, loadedSession{token: token, content: stored.Data, proof: loaded.Proof()})
	s.keepAlive(ctx, token, stored.Data, time.Until(loaded.Created().Add(loaded.Absolute())))
	return bytes.Clone(stored.Data), true, nil // a codec may modify its input
}

// Delete calls [Store.DeleteCtx] with a background context.
func (s *Store) Delete(token string) error { return s.DeleteCtx(context.Background(), token) }

// DeleteCtx deletes the session for token on all nodes, like a logout. It is not an error if there is none.
func (s *Store) DeleteCtx(ctx context.Context, token string) error {
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return err
	}
	known, found := s.requests.lookup(ctx, token)
	if _, err := db.DeleteWith(ctx, idOf(token), sessiondb.DeleteOptions{Proof: known.proof}); err != nil {
		return fmt.Errorf("deleting the session: %w", err)
	}
	if found {
		known.deleted = true
		s.requests.remember(ctx, known)
	}
	return nil
}

// Commit calls [Store.CommitCtx] with a background context, so it overwrites the whole session.
func (s *Store) Commit(token string, b []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, b, expiry)
}

// CommitCtx saves the encoded session b for token until expiry. If the same request loaded the session, only its
// changes are merged into the latest state. If expiry has passed, the session is deleted.
func (s *Store) CommitCtx(ctx context.Context, token string, b []byte, expiry time.Time) error {
	if !expiry.After(time.Now()) {
		return s.DeleteCtx(ctx, token)
	}
	ours, err := s.decode(b)
	if err != nil {
		return err
	}
	known, found := s.requests.lookup(ctx, token)
	loaded := known.content
	found = found || strings.HasPrefix(token, idMark)
	if !found {
		known.proof, err = s.create(ctx, token, b, ours, expiry)
	}
	if found || errors.Is(err, session.ErrConflict) {
		err = s.update(ctx, token, loaded, ours, expiry)
	}
	if errors.Is(err, session.ErrGone) && loaded != nil {
		if base, failed := s.decode(loaded); failed == nil && ours.equal(base) {
			return errNothingLost
		}
	}
	if err != nil {
		return err
	}
	known.content = b
	s.requests.remember(ctx, known)
	return nil
}

// draft describes the session for a new token.
//
// RenewToken reaches the store as a delete and a create with the old values, any of which may stand for the user. If
// another request has deleted the old session too, that may have been a logout, so the proof makes the create fail.
func (s *Store) draft(ctx context.Context, token string, ours content) (sessiondb.Draft, error) {
	draft := sessiondb.Draft{Secret: sessiondb.Secret(token)}
	previous, found := s.requests.lastDeleted(ctx)
	if !found {
		return draft, nil
	}
	old, err := s.decode(previous.content)
	if err != nil || !ours.sharesKeyWith(old) {
		return draft, err
	}
	draft.Proof = previous.proof
	if ours.includes(old) { // so this request is no logout, and others may still renew the old token
		draft.Replaces = idOf(previous.token)
	}
	return draft, nil
}

// create saves b, the encoding of c, as a new session and returns its proof. It fails with session.ErrConflict if one
// exists for token.
func (s *Store) create(ctx context.Context, token string, b []byte, c content, expiry time.Time) (string, error) {
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return "", err
	}
	draft, err := s.draft(ctx, token, c)
	if err != nil {
		return "", err
	}
	made, err := db.Start(draft)
	if err != nil {
		return "", err
	}
	_, latest := timeouts(made.Created(), expiry, c.deadline)
	if err := made.SetTimeouts(session.Never, latest); err != nil {
		return "", err
	}
	made.Set(contentName, sessiondb.Bytes(b))
	if _, err := db.Rotate(ctx, made, sessiondb.Login{Unnamed: draft.Proof != "", Secret: draft.Secret}); err != nil {
		return "", err
	}
	return made.Proof(), nil
}

// update performs a three-way merge: it applies the difference between loaded and ours to the latest state. If loaded
// is nil, it overwrites the whole session.
func (s *Store) update(ctx context.Context, token string, loaded []byte, ours content, expiry time.Time) error {
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return err
	}
	merge := func(current *sessiondb.Session) error {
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
		merged := ours.mergeInto(newest, base)
		if !merged.equal(newest) {
			b, err := s.codec.Encode(merged.deadline, merged.values)
			if err != nil {
				return fmt.Errorf("encoding the session: %w", err)
			}
			current.Set(contentName, sessiondb.Bytes(b))
		}
		if !merged.deadline.Equal(ours.deadline) {
			return nil // a concurrent request changed the deadline and set the timeout to match
		}
		earliest, latest := timeouts(current.Created(), expiry, ours.deadline)
		if stored := current.Absolute(); earliest <= stored && stored <= latest {
			return nil
		}
		return current.SetTimeouts(0, latest)
	}
	commit := sessiondb.Request{Conflict: sessiondb.Merge}
	_, err = db.Update(ctx, idOf(token), sessiondb.LoadOptions{}, commit, merge)
	if errors.Is(err, session.ErrNotFound) {
		return session.ErrGone
	}
	return err
}

// minExtension is the shortest time by which keepAlive extends a session.
const minExtension = 10 * time.Second

// keepAlive extends a session until ctx is done, because a request may outlast the idle timeout. left is the session's
// remaining lifetime. A context that can never be done keeps nothing alive.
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
		// If this fails, the request's own commit reports the error.
		if s.update(ctx, token, loaded, unchanged, expiry) == nil {
			s.keepAlive(ctx, token, loaded, left)
		}
	})
	context.AfterFunc(ctx, func() { timer.Stop() })
}

// All calls [Store.AllCtx] with a background context.
func (s *Store) All() (map[string][]byte, error) { return s.AllCtx(context.Background()) }

// AllCtx returns all live sessions. The map's keys are not tokens and grant no access, but DeleteCtx and CommitCtx
// accept them, so SessionManager.Iterate works. AllCtx returns [errors.ErrUnsupported] if the node's store cannot list
// its records.
func (s *Store) AllCtx(ctx context.Context) (map[string][]byte, error) {
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return nil, err
	}
	all := map[string][]byte{}
	err = db.List(ctx, func(found *sessiondb.Session) error {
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

// timeouts returns the range of acceptable absolute timeouts for a session that ends at expiry, unless a request
// extends it, and never after deadline. The range spans 10% of the remaining idle time. A stored timeout within it is
// left alone, so most read-only requests need no write.
func timeouts(created, expiry, deadline time.Time) (earliest, latest time.Duration) {
	slack := max(min(time.Until(expiry)/10, deadline.Sub(expiry)), 0)
	return timeout(created, expiry), timeout(created, expiry.Add(slack))
}

// timeout returns the time from created to end, rounded up to a millisecond and at least one second.
func timeout(created, end time.Time) time.Duration {
	return max(end.Sub(created)+time.Millisecond-1, time.Second).Truncate(time.Millisecond)
}
