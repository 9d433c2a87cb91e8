package sessionhttp

import (
	"fmt"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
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
func (p *Policy) CheckCookie() error {
	full := WithDefaults(*p)
	cookie := http.Cookie{Name: full.CookieName, Path: full.Path, Domain: full.Domain}
	if err := cookie.Valid(); err != nil {
		return fmt.Errorf("%w: %w", rules.ErrInvalid, err)
	}
	if p.Secure == SecureNever && full.needsSecure() {
		return fmt.Errorf("%w: cookie %s needs Secure because of its prefix, SameSite=None or Partitioned: "+
			"set cookie.secure to auto or always", rules.ErrInvalid, full.CookieName)
	}
	if hasPrefix(full.CookieName, "__Host-") && (full.Path != "/" || full.Domain != "") {
		return fmt.Errorf("%w: cookie %s must have the path / and no domain",
			rules.ErrInvalid, full.CookieName)
	}
	return nil
}

// Cookie returns the session cookie to set in the response to r. If s is nil, it returns a cookie that clears the
// session cookie.
func (p *Policy) Cookie(r *http.Request, s *sessiondb.Session) *http.Cookie {
	cookie := &http.Cookie{
		Name:        p.CookieName,
		Path:        p.Path,
		Domain:      p.Domain,
		SameSite:    p.SameSite,
		Secure:      p.secure(r),
		Partitioned: p.Partitioned,
		HttpOnly:    true,
		MaxAge:      -1,
	}
	if s != nil {
		cookie.Value = s.Token().Cookie()
		cookie.MaxAge = s.MaxAge(time.Now())
	}
	return cookie
}

// needsSecure reports whether browsers reject this cookie unless it is Secure.
func (p *Policy) needsSecure() bool {
	return p.SameSite == http.SameSiteNoneMode || p.Partitioned ||
		hasPrefix(p.CookieName, "__Host-") || hasPrefix(p.CookieName, "__Secure-")
}

// hasPrefix is case-insensitive, matching browser behavior.
func hasPrefix(name, prefix string) bool {
	return len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix)
}

// secure reports whether the cookie in the response to r should be Secure.
func (p *Policy) secure(r *http.Request) bool {
	if p.Secure != SecureAuto || p.needsSecure() {
		return p.Secure != SecureNever
	}
	return OverTLS(r)
}

// ReportPlainHTTP calls OnPlainHTTP if SecureAuto gives r's client a cookie without Secure, unless that client is on
// loopback. Call it only for a cookie that will reach a browser.
func (p *Policy) ReportPlainHTTP(r *http.Request) {
	if p.OnPlainHTTP == nil || p.Secure != SecureAuto || p.secure(r) {
		return
	}
	if from, err := netip.ParseAddrPort(r.RemoteAddr); err != nil || !from.Addr().Unmap().IsLoopback() {
		p.OnPlainHTTP(r)
	}
}

// OverTLS reports whether the client connects over TLS, either directly or through a proxy that sets X-Forwarded-Proto.
// Clients can forge this header, so use the result only for cookies and links.
func OverTLS(r *http.Request) bool {
	// The first value comes from the proxy closest to the client.
	client, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Proto"), ",")
	return r.TLS != nil || strings.EqualFold(strings.TrimSpace(client), "https")
}
