package gorilla

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/gorilla/securecookie"
	"github.com/gorilla/sessions"

	isession "klatch/internal/session"
	"klatch/session"
)

// Store implements sessions.Store. Change its fields only before the first use. After that it is safe for concurrent use.
type Store struct {
	// Codecs sign and encrypt the cookie. The first codec writes cookies. To read a cookie, the store tries all codecs.
	Codecs []securecookie.Codec
	// Options are copied to new sessions. By default the cookie lives 30 days, and scripts cannot read it. If a client uses TLS,
	// its cookie is sent only over TLS; see [session.OverTLS]. With Options.Secure, every cookie is sent only over TLS.
	//
	// MaxAge is also the idle timeout of the session. If it is zero, the setting of the manager applies.
	Options *sessions.Options

	sessions *isession.Manager
	views    views
}

var _ sessions.Store = (*Store)(nil)

// saveTimeout limits how long a save may take.
const saveTimeout = 10 * time.Second

// New returns a store that keeps its sessions in m. keyPairs are as for sessions.NewCookieStore. The first key of a pair signs,
// and has 32 or 64 bytes. The second key encrypts, and has 16, 24 or 32 bytes, or is nil. To replace the keys, put the new pair
// first. Remove the old pair when all cookies that it has signed have expired.
func New(m *session.Manager, keyPairs ...[]byte) *Store {
	s := &Store{
		Codecs:   securecookie.CodecsFromPairs(keyPairs...),
		Options:  &sessions.Options{Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode},
		sessions: (*isession.Manager)(m),
	}
	s.MaxAge(30 * 24 * 60 * 60)
	return s
}

// MaxAge sets how many seconds new sessions and their cookies live.
func (s *Store) MaxAge(age int) {
	s.Options.MaxAge = age
	for _, codec := range s.Codecs {
		if c, ok := codec.(*securecookie.SecureCookie); ok {
			c.MaxAge(age)
		}
	}
}

// Get returns the session with this name. All calls for one request return the same session.
func (s *Store) Get(r *http.Request, name string) (*sessions.Session, error) {
	return sessions.GetRegistry(r).Get(s, name)
}

// New returns the session that the cookie names, or a new session. A browser may send several cookies of this name, for several
// paths. Then New takes the first with a live session.
//
// If no key fits any cookie, New returns an error and a new session. If the session cannot be loaded, New also returns an error
// and a new session. In this case Save fails too, because it would replace the stored session. If only some values cannot be
// decoded, New returns an error and the session with the other values. Save then keeps the undecoded values.
func (s *Store) New(r *http.Request, name string) (*sessions.Session, error) {
	made := sessions.NewSession(s, name)
	options := *s.Options
	made.Options = &options
	made.IsNew = true
	tokens, unreadable := s.tokens(r, name)
	for _, token := range tokens {
		loaded, err := s.sessions.Load(r.Context(), token.Secret.ID(), isession.LoadOptions{After: token.Version})
		switch {
		case errors.Is(err, session.ErrNotFound):
			continue
		case err != nil:
			err = fmt.Errorf("loading the session: %w", err)
			s.views.put(made, &view{failed: err})
			return made, err
		}
		loaded.Authenticate(token.Secret)
		made.ID, made.IsNew = loaded.ID(), false
		known := newView(loaded)
		s.views.put(made, known)
		s.keepAlive(r.Context(), loaded.ID(), loaded.Idle())
		return made, known.read(made.Values)
	}
	if len(tokens) > 0 {
		return made, nil
	}
	return made, unreadable
}

// maxRequest is longer than any request. Sessions with a longer idle timeout need no keepAlive.
const maxRequest = 24 * time.Hour

// keepAlive keeps a session alive until its request ends, because a request may take longer than the idle timeout. A request without
// an end, such as a test's, keeps nothing alive.
func (s *Store) keepAlive(request context.Context, id string, idle time.Duration) {
	if request.Done() == nil || idle <= 0 || idle > maxRequest {
		return
	}
	timer := time.AfterFunc(idle/2, func() {
		// The read records an access. If it fails, the save of the request reports the error.
		if _, err := s.sessions.Load(request, id, isession.LoadOptions{}); err == nil {
			s.keepAlive(request, id, idle)
		}
	})
	context.AfterFunc(request, func() { timer.Stop() })
}

// maxCookies limits how many cookies of one request are tried, because each may cost a read of the store.
const maxCookies = 4

// tokens returns what the cookies of this name contain. The error is the reason why the last unreadable cookie was left out.
func (s *Store) tokens(r *http.Request, name string) (tokens []isession.Token, unreadable error) {
	cookies := r.CookiesNamed(name)
	for _, cookie := range cookies[:min(len(cookies), maxCookies)] {
		var text string
		if err := securecookie.DecodeMulti(name, cookie.Value, &text, s.Codecs...); err != nil {
			unreadable = err
		} else if token, ok := isession.ParseToken(text); ok {
			tokens = append(tokens, token)
		}
	}
	return tokens, unreadable
}

// Save saves the values that the request has changed, and sets the cookie. Call it before the first byte of the answer: after
// that, no cookie can be sent. A negative MaxAge deletes the session, and the sessions of all other cookies with this name.
//
// An empty ID gives the session a new id and a new secret: clear the ID at each login, and only there. If the session does not come
// from New, Save replaces all values that are stored under its ID, and sets no cookie.
//
// Save fails with session.ErrGone if the session has ended since it was loaded. The save goes on if the request ends first.
func (s *Store) Save(r *http.Request, w http.ResponseWriter, saved *sessions.Session) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), saveTimeout)
	defer cancel()
	if saved.Options.MaxAge < 0 {
		if err := s.end(ctx, r, saved); err != nil {
			return fmt.Errorf("ending the session: %w", err)
		}
		setCookie(w, r, saved, "")
		return nil
	}
	known, err := s.open(ctx, saved)
	if err != nil {
		return err
	}
	if err := known.write(saved.Values); err != nil {
		return err
	}
	current := known.session
	if idle := time.Duration(saved.Options.MaxAge) * time.Second; idle != 0 && idle != current.Idle() {
		if err := current.SetTimeouts(idle, 0); err != nil {
			return err
		}
	}
	if saved.ID == "" {
		_, err = s.sessions.Rotate(ctx, current, isession.Login{Unnamed: true})
	} else {
		err = s.sessions.Commit(ctx, current, isession.CommitOptions{})
	}
	if err != nil {
		return err
	}
	saved.ID = current.ID()
	s.views.put(saved, known)
	value, err := s.cookie(ctx, saved.Name(), current)
	if value != "" {
		setCookie(w, r, saved, value)
	}
	return err
}

// open returns the view for a save: of the loaded session, or of a new one.
func (s *Store) open(ctx context.Context, saved *sessions.Session) (*view, error) {
	switch known := s.views.get(saved); {
	case known != nil && known.failed != nil:
		return nil, known.failed
	case known != nil:
		return known, nil
	case saved.ID == "":
		begun, err := s.sessions.Start(isession.Draft{})
		return newView(begun), err
	}
	// The session does not come from New. So the handler has not seen the stored values, and the save replaces all of them.
	current, err := s.sessions.Load(ctx, saved.ID, isession.LoadOptions{})
	if errors.Is(err, session.ErrNotFound) {
		err = session.ErrGone
	}
	if err != nil {
		return nil, err
	}
	known := newView(current)
	_ = known.read(map[any]any{}) // values that cannot be decoded stay as they are
	return known, nil
}

// end deletes the session, and the sessions of all cookies of its name. Otherwise the next request would be logged in by another
// cookie.
func (s *Store) end(ctx context.Context, r *http.Request, saved *sessions.Session) (err error) {
	switch known := s.views.get(saved); {
	case known != nil && known.failed != nil:
		return known.failed
	case known != nil:
		_, err = s.sessions.DeleteLoaded(ctx, known.session)
	case saved.ID != "":
		_, err = s.sessions.Delete(ctx, saved.ID)
	}
	tokens, _ := s.tokens(r, saved.Name())
	for _, token := range tokens {
		if err == nil && token.Secret.ID() != saved.ID {
			_, err = s.sessions.DeleteCookie(ctx, token)
		}
	}
	if err == nil {
		saved.ID = ""
		s.views.forget(saved)
	}
	return err
}

// cookie returns the value of the cookie. It returns "" if the session has ended or has a new secret. Otherwise a request that
// ran during a login would replace the new cookie by the old one.
func (s *Store) cookie(ctx context.Context, name string, current *isession.Session) (string, error) {
	token := current.Token()
	if token.Secret == "" || s.sessions.Rotated(ctx, current) {
		return "", nil
	}
	return securecookie.EncodeMulti(name, token.Cookie(), s.Codecs...)
}

func setCookie(w http.ResponseWriter, r *http.Request, saved *sessions.Session, value string) {
	options := *saved.Options
	options.Secure = options.Secure || options.SameSite == http.SameSiteNoneMode || isession.OverTLS(r)
	http.SetCookie(w, sessions.NewCookie(saved.Name(), value, &options))
}
