package sessiondb

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"
)

// Secure controls the cookie's Secure attribute, which restricts it to TLS connections.
type Secure uint8

const (
	// SecureAuto sets the attribute if the client connects over TLS, either directly or through a proxy that sets
	// X-Forwarded-Proto. A client that forges this header harms only itself.
	SecureAuto Secure = iota
	// SecureAlways always sets the attribute.
	SecureAlways
	// SecureNever never sets the attribute.
	SecureNever
)

// CheckCookie returns ErrInvalid if browsers would reject a cookie with these options.
func (opts *MiddlewareOptions) CheckCookie() error {
	full := NewMiddleware(*opts)
	cookie := http.Cookie{Name: full.CookieName, Path: full.Path, Domain: full.Domain}
	if err := cookie.Valid(); err != nil {
		return fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if opts.Secure == SecureNever && full.needsSecure() {
		return fmt.Errorf("%w: cookie %s needs Secure because of its prefix or SameSite=None: "+
			"set cookie.secure to auto or always", ErrInvalid, full.CookieName)
	}
	if hasPrefix(full.CookieName, "__Host-") && (full.Path != "/" || full.Domain != "") {
		return fmt.Errorf("%w: cookie %s must have the path / and no domain",
			ErrInvalid, full.CookieName)
	}
	return nil
}

// Cookie returns the session cookie to set in the response to r. If s is nil, it returns a cookie that clears the
// session cookie.
func (mw *Middleware) Cookie(r *http.Request, s *Session) *http.Cookie {
	cookie := &http.Cookie{
		Name:     mw.CookieName,
		Path:     mw.Path,
		Domain:   mw.Domain,
		SameSite: mw.SameSite,
		Secure:   mw.secure(r),
		HttpOnly: true,
		MaxAge:   -1,
	}
	if s != nil {
		cookie.Value = s.Token().Cookie()
		cookie.MaxAge = s.maxAge(time.Now())
	}
	return cookie
}

// maxCookieAge is the cap that browsers put on a cookie's lifetime.
const maxCookieAge = 400 * 24 * time.Hour

// maxAge returns the cookie's Max-Age in seconds, or zero for a non-persistent cookie. It is derived from the absolute
// timeout only, because requests reset the idle timeout without reissuing the cookie.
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

// needsSecure reports whether browsers reject this cookie unless it is Secure.
func (mw *Middleware) needsSecure() bool {
	return mw.SameSite == http.SameSiteNoneMode ||
		hasPrefix(mw.CookieName, "__Host-") || hasPrefix(mw.CookieName, "__Secure-")
}

// hasPrefix is case-insensitive, matching browser behavior.
func hasPrefix(name, prefix string) bool {
	return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
}

// secure reports whether the cookie in the response to r should be Secure.
func (mw *Middleware) secure(r *http.Request) bool {
	if mw.Secure != SecureAuto || mw.needsSecure() {
		return mw.Secure != SecureNever
	}
	if OverTLS(r) {
		return true
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if mw.OnPlainHTTP != nil && (err != nil || !from.Addr().Unmap().IsLoopback()) {
		mw.OnPlainHTTP(r)
	}
	return false
}

// OverTLS reports whether the client connects over TLS, either directly or through a proxy that sets X-Forwarded-Proto.
// Clients can forge this header, so use the result only for cookies and links.
func OverTLS(r *http.Request) bool {
	// The first value comes from the proxy closest to the client.
	client, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Proto"), ",")
	return r.TLS != nil || strings.EqualFold(strings.TrimSpace(client), "https")
}
