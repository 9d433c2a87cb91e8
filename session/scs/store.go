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
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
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
	// User returns the name of the user who is logged in, at most 256 bytes, or "" for a guest. It must not modify
	// values. If User is nil, klatch cannot list, limit or log out a user's sessions.
	//
	// A commit that changes the user is a login or a logout, with or without RenewToken. Other requests that loaded the
	// session before that commit can no longer commit.
	User func(values map[string]any) string
}

// Store implements scs.CtxStore and scs.IterableCtxStore. It is safe for concurrent use.
type Store struct {
	tenants  sessionhttp.Tenants
	codec    upstream.Codec
	level    sessiondb.Level
	user     func(values map[string]any) string // may be nil
	requests requests
}

var (
	_ upstream.CtxStore         = (*Store)(nil)
	_ upstream.IterableStore    = (*Store)(nil)
	_ upstream.IterableCtxStore = (*Store)(nil)
)

// contentName is the attribute that holds the encoded scs session.
const contentName = "scs"

// idMark prefixes the map keys that AllCtx returns. The rest of such a key is a session ID, because klatch never stores
// tokens. DeleteCtx and CommitCtx accept these keys as well as tokens. FindCtx must accept only tokens: its argument
// comes from the browser, and knowing a session's ID must not grant access to the session.
const idMark = "id:"

func idOf(token string) string {
	if id, ok := strings.CutPrefix(token, idMark); ok {
		return id
	}
	return sessiondb.Secret(token).ID()
}

// New returns a Store that keeps its sessions in m.
func New(m *session.Manager, opts Options) *Store {
	s := &Store{tenants: (*sessionhttp.Handle)(m).Tenants(), codec: opts.Codec, user: opts.User}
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
// [session.Status]. In two cases the client gets the handler's response instead, without a cookie: if the session ended
// during a request that changed no value, and if a GET or HEAD has lost a race, and its changes can be dropped.
func ErrorFunc(w http.ResponseWriter, r *http.Request, err error) {
	if refused, ok := errors.AsType[*refusedError](err); ok {
		err = refused.repeat(sessionhttp.PresumedResponse(r))
	}
	if err == nil || errors.Is(err, errNothingLost) || rules.ResponseStands(err) {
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
	loaded, user, err := s.load(ctx, db, sessiondb.Secret(token).ID())
	if errors.Is(err, session.ErrNotFound) {
		return nil, false, nil
	}
	if err != nil {
		return nil, false, fmt.Errorf("loading the session: %w", err)
	}
	if turns := sessionhttp.TurnsOf(ctx); turns != nil && loaded.Authenticate(sessiondb.Secret(token)) {
		if later := turns.Take(ctx, db, loaded); later != loaded {
			loaded, user = later, s.userIn(later)
		}
	}
	stored, found := loaded.Get(contentName)
	if !found {
		return nil, false, nil
	}
	s.requests.remember(ctx, loadedSession{
		token: token, content: stored.Data, version: loaded.Version(), proof: loaded.Proof(),
		user: user, bound: user == loaded.User(),
	})
	s.keepAlive(ctx, db, loaded.ID(), time.Until(expiryOf(loaded)))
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
	defer sessionhttp.TurnsOf(ctx).Return(idOf(token))
	known, found := s.requests.lookup(ctx, token)
	deleted, err := db.DeleteWith(ctx, idOf(token), rules.DeleteOptions{Proof: known.proof})
	if err != nil {
		return fmt.Errorf("deleting the session: %w", err)
	}
	if found {
		known.deleted = true
		known.last = deleted.Last
		s.requests.remember(ctx, known)
	}
	return nil
}

// Commit calls [Store.CommitCtx] with a background context, so it overwrites the whole session.
func (s *Store) Commit(token string, b []byte, expiry time.Time) error {
	return s.CommitCtx(context.Background(), token, b, expiry)
}

// CommitCtx saves the encoded session b for token until expiry. If the same request loaded the session, its changes are
// checked against those of concurrent requests. If expiry has passed, the session is deleted.
//
// If the token's session has recently ended, CommitCtx fails with [session.ErrGone] instead of creating the session
// again, which could undo a logout.
func (s *Store) CommitCtx(ctx context.Context, token string, b []byte, expiry time.Time) error {
	if !expiry.After(time.Now()) {
		return s.DeleteCtx(ctx, token)
	}
	db, err := s.tenants.OfContext(ctx)
	if err != nil {
		return err
	}
	own, err := s.decode(b)
	if err != nil {
		return err
	}
	known, found := s.requests.lookup(ctx, token)
	c := &commit{store: s, db: db, known: known, encoded: b, own: own, expiry: expiry}
	c.turns = sessionhttp.TurnsOf(ctx)
	// The handler has called Commit itself, and that logout has deleted the session. LoadAndSave now commits the same
	// values again, which must not fail.
	if known.loggedOut && own.user == "" {
		return nil
	}
	if known.deleted {
		return errReused
	}
	if !found && !strings.HasPrefix(token, idMark) {
		switch err := c.create(ctx); {
		case errors.Is(err, rules.ErrEnded):
			return errReused
		case !errors.Is(err, rules.ErrExists):
			return err
		}
	}
	switch changesUser, err := c.changesUser(ctx); {
	case err != nil:
		return err
	case !changesUser:
		return c.save(ctx)
	case own.user == "":
		return c.logOut(ctx)
	}
	return c.setUser(ctx)
}

// errReused is the error for the token of an ended session. It does not wrap ErrConflict, since no retry would help.
var errReused = fmt.Errorf("%w: %s", session.ErrGone, rules.ErrEnded.Error())

// minExtension is the shortest time by which keepAlive extends a session.
const minExtension = 10 * time.Second

// keepAlive extends a session until ctx is done, because a request may outlast the idle timeout. left is the session's
// remaining lifetime. A context that can never be done keeps nothing alive.
func (s *Store) keepAlive(ctx context.Context, db *sessiondb.Manager, id string, left time.Duration) {
	if ctx.Done() == nil {
		return
	}
	timer := time.AfterFunc(left/2, func() {
		left := max(left, minExtension)
		extend := func(current *sessiondb.Session) error {
			stored, _ := current.Get(contentName)
			latest, err := s.decode(stored.Data)
			if err != nil {
				return err
			}
			expiry := time.Now().Add(left)
			if expiry.After(latest.deadline) {
				expiry = latest.deadline
			}
			if timeout(current.LoggedIn(), expiry) <= current.Absolute() { // another request has extended it further
				return nil
			}
			return setExpiry(current, expiry, latest.deadline)
		}
		if ctx.Err() != nil {
			return
		}
		// If this fails, the request's own commit reports the error.
		if _, err := update(ctx, db, id, "", false, extend); err == nil {
			s.keepAlive(ctx, db, id, left)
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
	err = browse.Of(db.Scope).List(ctx, func(entry *table.Entry) error {
		found := sessiondb.View(entry)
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

// update applies change to the latest stored version of a session. proof is the request's loadedSession.proof, or "".
// With a proof, update fails if the session's user has changed since that request loaded the session. protect marks
// the result as an action's real change.
func update(
	ctx context.Context, db *sessiondb.Manager, id, proof string, protect bool, change func(*sessiondb.Session) error,
) (*sessiondb.Session, error) {
	// All scs values are stored in one attribute. With session.conflict=strict, any two concurrent writes would
	// conflict on that attribute, so the setting is overridden here. commit.apply applies it to the individual values
	// instead.
	req := sessiondb.Request{Conflict: rules.Merge, Action: protect}
	saved, err := db.Update(ctx, id, sessiondb.LoadOptions{Proof: proof}, req, change)
	if errors.Is(err, session.ErrNotFound) {
		return nil, session.ErrGone
	}
	return saved, err
}

// expiryOf returns when a stored session ends.
func expiryOf(stored *sessiondb.Session) time.Time { return stored.LoggedIn().Add(stored.Absolute()) }

// setExpiry makes a stored session end at expiry, or a little later, but not after deadline.
func setExpiry(current *sessiondb.Session, expiry, deadline time.Time) error {
	earliest, latest := timeouts(current.LoggedIn(), expiry, deadline)
	if stored := current.Absolute(); earliest <= stored && stored <= latest {
		return nil
	}
	return current.SetTimeouts(0, latest)
}

// timeouts returns the shortest and the longest acceptable absolute timeout, counted from start. expiry is when scs
// wants the session to end if no further request comes, and deadline is the end of its lifetime in scs. The session may
// outlive expiry by 10% of the time until then, but not past deadline. setExpiry leaves a stored timeout in this range
// alone, so most read-only requests need no write.
func timeouts(start, expiry, deadline time.Time) (earliest, latest time.Duration) {
	slack := max(min(time.Until(expiry)/10, deadline.Sub(expiry)), 0)
	return timeout(start, expiry), timeout(start, expiry.Add(slack))
}

// timeout returns the time from start to end, rounded up to a millisecond and at least one second.
func timeout(start, end time.Time) time.Duration {
	return max(end.Sub(start)+time.Millisecond-1, time.Second).Truncate(time.Millisecond)
}
