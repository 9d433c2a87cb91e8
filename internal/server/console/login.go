package console

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/internal/server/access"
)

const (
	loginPath = "/login"
	// idleTimeout is a login's idle timeout.
	idleTimeout = time.Hour
	// absoluteTimeout is a login's absolute timeout.
	absoluteTimeout = 12 * time.Hour
	// maxLogins is the login limit per token. A global limit would let one token lock out the others.
	maxLogins = 100
	// maxForm is the maximum request body size in bytes.
	maxForm = 4096
)

// visitor is the console user who made a request.
type visitor struct {
	token  *access.Token
	login  string // login ID; empty with a client certificate, or if the node has no tokens
	tenant string // tenant of the current page; empty if the page is not tenant-specific
}

// Name returns the name of the visitor's token. It is empty if the node has no tokens.
func (v visitor) Name() string {
	if v.token == nil {
		return ""
	}
	return v.token.Name
}

// LoggedIn reports whether the visitor can log out.
func (v visitor) LoggedIn() bool { return v.login != "" }

// Admin reports whether the visitor may perform the current page's actions.
func (v visitor) Admin() bool { return v.token != nil && v.token.Allows(access.Admin, v.tenant) }

// logins tracks the visitors who have logged in with a token. Their cookies hold only a random login ID.
type logins struct {
	mu    sync.Mutex // guards known
	known map[string]login
}

type login struct {
	token       *access.Token
	began, used time.Time
}

func (l login) ended(now time.Time) bool {
	return now.Sub(l.used) > idleTimeout || now.Sub(l.began) > absoluteTimeout
}

// add creates a login and returns its ID, or "" if the token has too many.
func (all *logins) add(token *access.Token, now time.Time) string {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.known == nil {
		all.known = map[string]login{}
	}
	maps.DeleteFunc(all.known, func(_ string, l login) bool { return l.ended(now) })
	count := 0
	for _, l := range all.known {
		if l.token.Name == token.Name {
			count++
		}
	}
	if count >= maxLogins {
		return ""
	}
	id := rand.Text()
	all.known[id] = login{token, now, now}
	return id
}

// use resets a login's idle timeout and returns its token, or nil if the login has expired.
func (all *logins) use(id string, now time.Time) *access.Token {
	all.mu.Lock()
	defer all.mu.Unlock()
	l, ok := all.known[id]
	if !ok || l.ended(now) {
		return nil
	}
	l.used = now
	all.known[id] = l
	return l.token
}

func (all *logins) remove(id string) {
	all.mu.Lock()
	defer all.mu.Unlock()
	delete(all.known, id)
}

// cookie returns the name of the login cookie. It differs per node, because cookies are not isolated by port.
func (c *Console) cookie() string {
	sum := sha256.Sum256([]byte(c.Node))
	return "klatch-console-" + hex.EncodeToString(sum[:4])
}

// identify authenticates a request.
func (c *Console) identify(r *http.Request) (visitor, access.Reason) {
	token, reason := c.Guard.Identify(r)
	if reason == "" {
		return visitor{token: token}, ""
	}
	cookie, err := r.Cookie(c.cookie())
	if err != nil {
		return visitor{}, reason
	}
	// The token may have been revoked or rescoped since the login.
	if token = c.Guard.Renew(c.logins.use(cookie.Value, time.Now())); token == nil {
		return visitor{}, access.UnknownToken
	}
	return visitor{token: token, login: cookie.Value}, ""
}

// with wraps handle in a permission check. Unauthenticated visitors are sent to the login page.
func (c *Console) with(need permission, handle func(http.ResponseWriter, *http.Request, visitor)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		v, reason := c.identify(r)
		switch {
		case reason != "" && r.Method == http.MethodGet && !isStream(r):
			http.Redirect(w, r, loginPath+"?to="+url.QueryEscape(r.URL.RequestURI()), http.StatusSeeOther)
		case reason != "":
			c.write(w, http.StatusUnauthorized, "login", c.frame(v, "Log in", loginForm{To: "/"}))
		default:
			c.authorize(w, r, v, need, handle)
		}
	})
}

// loginForm is the data of the login page.
type loginForm struct {
	To    string // redirect target after login
	Error string
}

func (c *Console) confirmToken(w http.ResponseWriter, r *http.Request) {
	c.write(w, http.StatusOK, "login", c.frame(visitor{}, "Log in", loginForm{To: r.URL.Query().Get("to")}))
}

func (c *Console) logIn(w http.ResponseWriter, r *http.Request) {
	r.Body = http.MaxBytesReader(w, r.Body, maxForm)
	token := c.Guard.Login("default", strings.TrimSpace(r.PostFormValue("token")))
	if token == nil {
		c.Guard.Refuse(r.Context(), r.RemoteAddr, access.UnknownToken, "")
		form := loginForm{r.PostFormValue("to"), "This node does not know the token."}
		c.write(w, http.StatusUnauthorized, "login", c.frame(visitor{}, "Log in", form))
		return
	}
	id := c.logins.add(token, time.Now())
	if id == "" {
		form := loginForm{r.PostFormValue("to"), "Too many people are logged in with this token. Try again later."}
		c.write(w, http.StatusServiceUnavailable, "login", c.frame(visitor{}, "Log in", form))
		return
	}
	c.audit("console login",
		zap.String("token", token.Name), zap.String("address", r.RemoteAddr))
	http.SetCookie(w, &http.Cookie{
		Name: c.cookie(), Value: id, Path: "/", HttpOnly: true, Secure: r.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
	http.Redirect(w, r, ownPath(r.PostFormValue("to")), http.StatusSeeOther)
}

// ownPath returns to if it is a local path, and "/" otherwise. This prevents an open redirect through the login page.
func ownPath(to string) string {
	if u, err := url.Parse(to); err != nil || u.Host != "" || u.Scheme != "" ||
		!strings.HasPrefix(to, "/") || strings.HasPrefix(to, "//") || strings.Contains(to, `\`) {
		return "/"
	}
	return to
}

func (c *Console) logOut(w http.ResponseWriter, r *http.Request) {
	if cookie, err := r.Cookie(c.cookie()); err == nil {
		c.logins.remove(cookie.Value)
	}
	http.SetCookie(w, &http.Cookie{
		Name: c.cookie(), Path: "/", MaxAge: -1, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	http.Redirect(w, r, loginPath, http.StatusSeeOther)
}
