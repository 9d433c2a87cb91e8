package console

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/http/inbound"
	"klatch/internal/listener/preauth"
	"klatch/proto"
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

// Tenant returns the name of the tenant whose data the current page shows.
func (v visitor) Tenant() string { return cmp.Or(v.tenant, proto.DefaultTenant) }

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

// cookieName returns the name of the login cookie. It differs per node, because cookies are not isolated by port.
func (c *console) cookieName() string {
	return fmt.Sprintf("klatch-console-%.4x", sha256.Sum256([]byte(c.host.Admin.Node.Name())))
}

// identify sets the visitor's token and login, and reports whether the request is authenticated.
func (r *request) identify() bool {
	token, reason := r.console.host.Admin.Guard.Identify(r.http)
	r.visitor = visitor{token: token}
	if cookie, err := r.http.Cookie(r.console.cookieName()); reason != "" && err == nil {
		// The token may have been revoked or rescoped since the login.
		token = r.console.host.Admin.Guard.Renew(r.console.logins.use(cookie.Value, time.Now()))
		r.visitor = visitor{token: token, login: cookie.Value}
		if r.visitor.token != nil {
			preauth.Authenticated(r.http)
		}
	}
	return r.visitor.token != nil
}

// with wraps serve in a permission check. Unauthenticated visitors are sent to the login page.
func (c *console) with(need admin.Permission, serve func(request)) http.Handler {
	return c.handle(func(r request) {
		if r.identify() && (need == admin.ViewCluster || !r.isBare()) {
			r.authorize(need, serve)
		} else {
			r.askForLogin()
		}
	})
}

// isBare reports whether the request may be that of an application which fetches a visitor's URL, on a node without
// tokens; see inbound.IsDeliberate. Browsers send Sec-Fetch-Site to loopback addresses. Elsewhere, one click logs in.
func (r request) isBare() bool {
	isMarked := r.http.Header.Get("Sec-Fetch-Site") != "" || inbound.IsDeliberate(r.http)
	if isMarked || r.http.Method == http.MethodPost || !r.console.host.Admin.Guard.Open() {
		return false
	}
	cookie, err := r.http.Cookie(r.console.cookieName())
	return err != nil || r.console.logins.use(cookie.Value, time.Now()) == nil
}

// askForLogin responds to a visitor who has not logged in, or whose login has ended.
func (r request) askForLogin() {
	if isStream(r.http) {
		http.Error(r.w, "Log in first.", http.StatusUnauthorized)
		return
	}
	r.redirectToLogin(r.http.URL.RequestURI(), "")
}

// loginErrors has the messages of the login page, by the name in its query.
var loginErrors = map[string]message{
	"token": {Status: http.StatusUnauthorized, Text: "This node does not know the token."},
	"limit": {
		Status: http.StatusServiceUnavailable, Text: "Too many people are logged in with this token. Try again later.",
	},
}

// redirectToLogin sends the browser to the login page, which shows one of loginErrors and then leads to the URL to.
func (r request) redirectToLogin(to, loginError string) {
	query := url.Values{"to": {to}}
	if loginError != "" {
		query.Set("error", loginError)
	}
	r.redirect(loginPath + "?" + query.Encode())
}

func (r request) showLogin() {
	query := r.http.URL.Query()
	refusal := loginErrors[query.Get("error")]
	form := struct {
		To, Error string
		Open      bool
	}{query.Get("to"), refusal.Text, r.console.host.Admin.Guard.Open()}
	r.write(cmp.Or(refusal.Status, http.StatusOK), "login", frame{Title: "Log in", Data: form})
}

func (r request) logIn() {
	r.http.Body = http.MaxBytesReader(r.w, r.http.Body, maxForm)
	to := r.http.PostFormValue("to")
	r.visitor.token = r.console.host.Admin.Guard.Login("default", strings.TrimSpace(r.http.PostFormValue("token")))
	if r.visitor.token == nil {
		r.console.host.Admin.Guard.Refuse(r.http.RemoteAddr, access.UnknownToken, "")
		r.redirectToLogin(to, "token")
		return
	}
	id := r.console.logins.add(r.visitor.token, time.Now())
	if id == "" {
		r.redirectToLogin(to, "limit")
		return
	}
	r.audit("console login")
	http.SetCookie(r.w, &http.Cookie{
		Name: r.console.cookieName(), Value: id, Path: "/",
		HttpOnly: true, Secure: r.http.TLS != nil, SameSite: http.SameSiteStrictMode,
	})
	r.redirect(r.console.ownPage(to))
}

// ownPage returns the URL of the page or confirmation prompt that to names, and "/" if there is none. To prevent an
// open redirect, the URL is rebuilt from the console's route and the re-encoded query: browsers, net/url and
// [http.Redirect] each normalize a URL differently, so no check of the text itself is reliable.
func (c *console) ownPage(to string) string {
	path, rawQuery, _ := strings.Cut(to, "?")
	if !slices.ContainsFunc(c.pages, func(p page.Page) bool { return p.Path == path }) &&
		!slices.ContainsFunc(c.actions, func(a page.Action) bool { return a.Path == path }) {
		return "/"
	}
	query, _ := url.ParseQuery(rawQuery) // malformed parameters are dropped, as the page itself would do
	return (&url.URL{Path: path, RawQuery: query.Encode()}).String()
}

func (r request) logOut() {
	if cookie, err := r.http.Cookie(r.console.cookieName()); err == nil {
		r.console.logins.remove(cookie.Value)
	}
	http.SetCookie(r.w, &http.Cookie{
		Name: r.console.cookieName(), Path: "/", MaxAge: -1, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
	r.redirect(loginPath)
}
