package gorilla

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/gorilla/securecookie"
	"github.com/gorilla/sessions"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/session"
	"klatch/store"
)

// Store implements [sessions.Store]. It is safe for concurrent use, but its fields must not be changed after the first
// request.
type Store struct {
	// Codecs sign and encrypt the cookie. The first one encodes; all are tried when decoding.
	Codecs []securecookie.Codec
	// Options are the defaults for new sessions. Initially the cookie is HttpOnly and SameSite=Lax and lasts 30 days.
	// It is always Secure if the client uses TLS, directly or through a proxy that sets X-Forwarded-Proto.
	//
	// MaxAge is also the session's idle timeout. If it is zero, the setting session.idle applies.
	Options *sessions.Options
	// User returns the name of the user who is logged in, at most 256 bytes, or "" for a guest. It must not modify
	// values. If User is nil, klatch cannot list, limit or log out a user's sessions.
	//
	// A save that changes the user is a login or a logout, and a login gives the session a new ID. Other requests that
	// loaded the session before a logout can no longer save.
	User func(values map[any]any) string

	tenants sessionhttp.Tenants
	views   views
	turns   requestTurns
}

var _ sessions.Store = (*Store)(nil)

// New returns a Store that keeps its sessions in m.
//
// keyPairs are as for [sessions.NewCookieStore]: each pair is an authentication key of 32 or 64 bytes followed by an
// encryption key of 16, 24 or 32 bytes, or nil. To rotate keys, put the new pair first, and remove the old pair once
// its cookies have expired.
func New(m *session.Manager, keyPairs ...[]byte) *Store {
	s := &Store{
		Codecs:  securecookie.CodecsFromPairs(keyPairs...),
		Options: &sessions.Options{Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode},
		tenants: (*sessionhttp.Handle)(m).Tenants(),
	}
	s.MaxAge(30 * 24 * 60 * 60)
	return s
}

// MaxAge sets the lifetime of new sessions and their cookies, in seconds.
func (s *Store) MaxAge(age int) {
	s.Options.MaxAge = age
	for _, codec := range s.Codecs {
		if c, ok := codec.(*securecookie.SecureCookie); ok {
			c.MaxAge(age)
		}
	}
}

// Get is like [Store.New], but adds the session to the request's registry, so that repeated calls return the same one.
func (s *Store) Get(r *http.Request, name string) (*sessions.Session, error) {
	return sessions.GetRegistry(r).Get(s, name)
}

// New returns the session identified by the named cookie, or a new session. If the request has several cookies of that
// name, the first one with a live session is used.
//
// New always returns a session, even with an error:
//
//   - If no cookie can be decoded, the session is new.
//   - If the load fails, the session is new, and saving it fails too, so that it cannot displace the stored one.
//   - If a value cannot be decoded, the session is empty, as with gorilla's own stores. Saving it replaces all values.
func (s *Store) New(r *http.Request, name string) (*sessions.Session, error) {
	made, err := s.find(r, name)
	if known := s.views.get(made); known != nil && known.unbound != "" {
		known.bind(r.Context(), s.tenants.OfRequest(r).DB)
		return s.find(r, name)
	}
	return made, err
}

// find does the work of [Store.New], except that it does not tell the node about a user whom only the session's values
// name; see view.bind.
func (s *Store) find(r *http.Request, name string) (*sessions.Session, error) {
	made := sessions.NewSession(s, name)
	options := *s.Options
	made.Options = &options
	made.IsNew = true
	tokens, unreadable := s.tokens(r, name)
	for i, token := range tokens {
		known, err := s.load(r, token)
		switch {
		case errors.Is(err, session.ErrNotFound):
			continue
		case err == nil && known.session.Hidden() && i+1 < len(tokens): // the next cookie may be that of the login
			continue
		case err != nil:
			err = fmt.Errorf("loading the session: %w", err)
			s.views.put(made, &view{failed: err})
			return made, err
		}
		made.ID = known.session.ID()
		s.views.put(made, known)
		err = known.read(made.Values)
		made.IsNew = err != nil || known.session.Hidden()
		s.noteUser(known, made.Values)
		return made, err
	}
	if len(tokens) > 0 {
		return made, nil
	}
	return made, unreadable
}

// load loads the session of one cookie, keeps it alive during the request, and takes its turn.
func (s *Store) load(r *http.Request, token sessiondb.Token) (*view, error) {
	tenant := s.tenants.OfRequest(r)
	if tenant.TenantErr != nil {
		return nil, tenant.TenantErr
	}
	loaded, err := tenant.DB.Load(r.Context(), token.Secret.ID(), sessiondb.LoadOptions{After: token.Version})
	if errors.Is(err, rules.ErrReplaced) {
		// A login has just replaced this cookie. The request gets an empty view that only a login can save, because the
		// cookie of a new session would overwrite the login's.
		loaded, err = tenant.DB.LoadCookie(r.Context(), new(sessiondb.Session), token, sessiondb.LoadOptions{})
	}
	if err != nil {
		return nil, err
	}
	loaded.Authenticate(token.Secret)
	keepAlive(r.Context(), tenant.DB, loaded.ID(), loaded.Idle())
	loaded = s.turns.of(r).Take(r.Context(), tenant.DB, loaded)
	return newView(tenant, loaded), nil
}

// maxRequest is assumed to exceed the duration of any request. Sessions with a longer idle timeout need no keepAlive.
const maxRequest = 24 * time.Hour

// keepAlive extends a session until the request is done, because a request may outlast the idle timeout. A context that
// can never be done keeps nothing alive.
func keepAlive(request context.Context, db *sessiondb.Manager, id string, idle time.Duration) {
	if request.Done() == nil || idle <= 0 || idle > maxRequest {
		return
	}
	timer := time.AfterFunc(idle/2, func() {
		// The read records an access. If it fails, the request's own save reports the error.
		if _, err := db.Load(request, id, sessiondb.LoadOptions{}); err == nil {
			keepAlive(request, db, id, idle)
		}
	})
	context.AfterFunc(request, func() { timer.Stop() })
}

// maxCookies bounds the cookies tried per request, because each may cost a store read.
const maxCookies = 4

// tokens decodes the cookies with the given name. It also returns the error for the last undecodable one.
func (s *Store) tokens(r *http.Request, name string) (tokens []sessiondb.Token, unreadable error) {
	cookies := r.CookiesNamed(name)
	for _, cookie := range cookies[:min(len(cookies), maxCookies)] {
		var text string
		if err := securecookie.DecodeMulti(name, cookie.Value, &text, s.Codecs...); err != nil {
			if !s.isFromCookieStore(cookie) {
				unreadable = err
			}
		} else if token, ok := sessiondb.ParseToken(text); ok {
			tokens = append(tokens, token)
		}
	}
	return tokens, unreadable
}

// isFromCookieStore reports whether a [sessions.CookieStore] with the same keys has written the cookie. Browsers still
// send such cookies after an application has switched to klatch. They must not cause an error from Get: a handler that
// stops at that error would never replace the cookie, so every visit would fail.
func (s *Store) isFromCookieStore(cookie *http.Cookie) bool {
	var values map[any]any
	return securecookie.DecodeMulti(cookie.Name, cookie.Value, &values, s.Codecs...) == nil
}

// Save saves the session, if the request has changed it, and sets the cookie. Call it before writing the response. If
// Options.MaxAge is negative, Save deletes the session, along with those of any other cookies of the same name.
//
// If the session's ID is empty, Save gives it a new ID and secret. Without [Store.User], clear the ID at every login,
// and only then, to prevent session fixation. If the session has an ID but was not returned by Get or New, Save
// replaces all values stored under that ID and sets no cookie.
//
// Save fails with [session.ErrGone] if the session expired or was deleted after it was loaded, and with
// [session.ErrConflict] as the package documentation describes. For a GET or HEAD, Save usually drops the changes
// instead of failing, and returns nil. Save completes even if the request is canceled.
func (s *Store) Save(r *http.Request, w http.ResponseWriter, saved *sessions.Session) error {
	tenant := s.tenants.OfRequest(r)
	if tenant.TenantErr != nil {
		return tenant.TenantErr
	}
	if known := s.views.get(saved); known != nil && known.failed == nil && known.space != tenant.Space {
		return fmt.Errorf("%w: it belongs to another tenant than the request", session.ErrGone)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), tenant.DB.SaveTimeoutWithLock())
	defer cancel()
	turns := s.turns.of(r)
	if saved.Options.MaxAge < 0 {
		defer turns.Return(saved.ID)
		if err := s.destroy(ctx, tenant.DB, r, saved); err != nil {
			return fmt.Errorf("deleting the session: %w", err)
		}
		setCookie(w, r, saved, "")
		return nil
	}
	known, err := s.open(ctx, tenant, saved)
	if err != nil {
		return err
	}
	if err := known.write(saved.Values); err != nil {
		return err
	}
	current := known.session
	current.HideReads(outline)
	if idle := time.Duration(saved.Options.MaxAge) * time.Second; idle != 0 && idle != current.Idle() {
		if err := current.SetTimeouts(idle, 0); err != nil {
			return err
		}
	}
	user := s.userIn(saved.Values)
	req := sessiondb.Request{Response: sessionhttp.PresumedResponse(r), Action: actions.IsAction(r.Method)}
	err = known.save(ctx, tenant.DB, turns, req, user, saved.ID == "")
	// The changes were dropped, or a logout has ended the session. Set no cookie, because it could overwrite the cookie
	// of a concurrent login.
	if rules.ResponseStands(err) {
		return nil
	}
	if err != nil {
		return err
	}
	saved.ID = current.ID()
	s.views.put(saved, known)
	value, err := s.cookie(ctx, tenant.DB, saved.Name(), current)
	if value != "" {
		setCookie(w, r, saved, value)
	}
	return err
}

// open returns the view into which Save writes the handler's values: the view that was loaded with the gorilla session,
// or a new view if there is none or this request has deleted the session.
func (s *Store) open(ctx context.Context, tenant *sessionhttp.Binding, saved *sessions.Session) (*view, error) {
	switch known := s.views.get(saved); {
	case known != nil && known.failed != nil:
		return nil, known.failed
	case known != nil && known.destroyed:
		// This request has deleted its session, but the handler may log the same user in again. The old session's proof
		// tells the node which user the request has read, so that it can refuse that login if another request has also
		// logged the user out.
		begun, err := tenant.DB.Start(sessiondb.Draft{Proof: known.session.Proof()})
		next := newView(tenant, begun)
		next.unbound = known.unbound
		return next, err
	case known != nil:
		return known, nil
	case saved.ID == "":
		begun, err := tenant.DB.Start(sessiondb.Draft{FirstVisit: true})
		return newView(tenant, begun), err
	}
	// The session was not loaded by New, so the handler has not seen the stored values. Replace them all.
	current, err := tenant.DB.Load(ctx, saved.ID, sessiondb.LoadOptions{})
	if errors.Is(err, session.ErrNotFound) {
		err = fmt.Errorf("%w: to keep logouts final, this store never reuses an ID; clear the ID to get a new one, "+
			"or keep data whose IDs are reused on the Redis port", session.ErrGone)
	}
	if err != nil {
		return nil, err
	}
	known := newView(tenant, current)
	stored := map[any]any{}
	_ = known.read(stored) // values that cannot be decoded are replaced too
	s.noteUser(known, stored)
	return known, nil
}

// destroy deletes the session, and the sessions of all other cookies with the same name in the request. Any cookie that
// kept its session would keep the user logged in.
func (s *Store) destroy(
	ctx context.Context, db *sessiondb.Manager, r *http.Request, saved *sessions.Session,
) (err error) {
	switch known := s.views.get(saved); {
	case known != nil && known.failed != nil:
		// If the load has failed only because of overload, go on: the node gives priority to the deletions below.
		if !errors.Is(known.failed, store.ErrOverloaded) {
			return known.failed
		}
	case known != nil:
		if view := known.session; view.Saved() {
			_, err = db.DeleteWith(ctx, view.ID(), rules.DeleteOptions{Proof: view.Proof()})
		}
	case saved.ID != "":
		_, err = db.Delete(ctx, saved.ID)
	}
	tokens, _ := s.tokens(r, saved.Name())
	for _, token := range tokens {
		if err == nil && token.Secret.ID() != saved.ID {
			_, err = db.Delete(ctx, token.Secret.ID())
		}
	}
	if err == nil {
		saved.ID = ""
		s.views.markDestroyed(saved)
	}
	return err
}

// cookie returns the encoded cookie value. It returns "" if the session has ended, or if a concurrent login has given
// it a new secret: this request's old secret would overwrite the login's cookie in the browser.
func (s *Store) cookie(
	ctx context.Context, db *sessiondb.Manager, name string, current *sessiondb.Session,
) (string, error) {
	token := current.Token()
	if token.Secret == "" || db.Rotated(ctx, current) {
		return "", nil
	}
	return securecookie.EncodeMulti(name, token.Cookie(), s.Codecs...)
}

func setCookie(w http.ResponseWriter, r *http.Request, saved *sessions.Session, value string) {
	options := *saved.Options
	needsSecure := options.SameSite == http.SameSiteNoneMode || options.Partitioned
	options.Secure = options.Secure || needsSecure || sessionhttp.OverTLS(r)
	http.SetCookie(w, sessions.NewCookie(saved.Name(), value, &options))
}
