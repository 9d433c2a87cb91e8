package session

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// Secure says when the cookie has the attribute Secure. Browsers send such a cookie only over TLS.
type Secure uint8

const (
	// SecureAuto sets the attribute if the client uses TLS, to this process or to a proxy that sets X-Forwarded-Proto. A client
	// that forges this header harms only itself.
	SecureAuto Secure = iota
	// SecureAlways always sets the attribute.
	SecureAlways
	// SecureNever never sets the attribute.
	SecureNever
)

// CheckCookie returns ErrInvalid if browsers would refuse a cookie with these options.
func (opts *MiddlewareOptions) CheckCookie() error {
	full := NewMiddleware(*opts).opts
	cookie := http.Cookie{Name: full.CookieName, Path: full.Path, Domain: full.Domain}
	if err := cookie.Valid(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if opts.Secure == SecureNever && full.needsSecure() {
		return fmt.Errorf("%w: browsers take a cookie %s, or one with SameSite=None, only with Secure: set cookie.secure to auto or always", ErrInvalid, full.CookieName)
	}
	if hasPrefix(full.CookieName, "__Host-") && (full.Path != "/" || full.Domain != "") {
		return fmt.Errorf("%w: browsers take a cookie %s only with the path / and without a domain", ErrInvalid, full.CookieName)
	}
	return nil
}

// Cookie returns the session cookie for the answer to r. If s is nil, the cookie deletes the session cookie in the browser.
func (mw *Middleware) Cookie(r *http.Request, s *Session) *http.Cookie { return mw.opts.cookie(r, s) }

func (opts *MiddlewareOptions) cookie(r *http.Request, s *Session) *http.Cookie {
	cookie := &http.Cookie{
		Name:     opts.CookieName,
		Path:     opts.Path,
		Domain:   opts.Domain,
		SameSite: opts.SameSite,
		Secure:   opts.secure(r),
		HttpOnly: true,
		MaxAge:   -1,
	}
	if s != nil {
		cookie.Value, cookie.MaxAge = s.Token().Cookie(), s.maxAge(time.Now())
	}
	return cookie
}

// maxCookieAge is the longest time for which browsers keep a cookie.
const maxCookieAge = 400 * 24 * time.Hour

// maxAge returns how many seconds the browser keeps the cookie, or zero if the cookie ends with the browser. It is the time until
// the absolute timeout. The idle timeout does not count, because requests extend the session without a new cookie.
func (s *Session) maxAge(now time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.remember {
		return 0
	}
	age := maxCookieAge
	if absolute := s.record.Absolute; absolute > 0 {
		age = min(age, s.record.Created.Add(absolute).Sub(now))
	}
	return max(int(age/time.Second), 1)
}

// needsSecure reports whether browsers refuse this cookie without Secure.
func (opts *MiddlewareOptions) needsSecure() bool {
	return opts.SameSite == http.SameSiteNoneMode || hasPrefix(opts.CookieName, "__Host-") || hasPrefix(opts.CookieName, "__Secure-")
}

// hasPrefix ignores upper and lower case, as browsers do.
func hasPrefix(name, prefix string) bool {
	return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
}

// secure reports whether the answer to a request sets Secure.
func (opts *MiddlewareOptions) secure(r *http.Request) bool {
	if opts.Secure != SecureAuto || opts.needsSecure() {
		return opts.Secure != SecureNever
	}
	if OverTLS(r) {
		return true
	}
	if from, err := netip.ParseAddrPort(r.RemoteAddr); opts.OnPlainHTTP != nil && (err != nil || !from.Addr().Unmap().IsLoopback()) {
		opts.OnPlainHTTP(r)
	}
	return false
}

// OverTLS reports whether the client uses TLS, to this process or to a proxy that sets X-Forwarded-Proto. Clients can forge this
// header, so use the result only for cookies and links.
func OverTLS(r *http.Request) bool {
	client, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Proto"), ",") // the first value is from the proxy nearest to the client
	return r.TLS != nil || strings.EqualFold(strings.TrimSpace(client), "https")
}
