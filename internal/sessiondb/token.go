package sessiondb

import (
	"strings"
	"time"

	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// Token is the content of a session cookie: <secret>~<version>.<route>. HAProxy, Apache and nginx can route on the part
// after the dot. Everything but the secret can safely be missing or forged: a wrong version costs a store read, as
// an unknown secret does, and the route is only a hint for the load balancer.
type Token struct {
	Secret   Secret
	Version  proto.Version // the last session version seen by the client
	Route    string        // the node that serves the session
	Remember bool          // the cookie is persistent; encoded as "p" after the version
}

const persistent = "p"

// Cookie returns the cookie value, which contains the secret in plaintext.
func (t Token) Cookie() string {
	mark := ""
	if t.Remember {
		mark = persistent
	}
	return string(t.Secret) + "~" + t.Version.String() + mark + "." + t.Route
}

// ParseToken parses a cookie value. It returns false if the value has no valid secret. A missing or malformed version
// is parsed as zero.
func ParseToken(s string) (Token, bool) {
	var t Token
	s, t.Route, _ = strings.Cut(s, ".")
	secret, version, _ := strings.Cut(s, "~")
	if !Secret(secret).Valid() {
		return Token{}, false
	}
	t.Secret = Secret(secret)
	version, t.Remember = strings.CutSuffix(version, persistent)
	if version != "" { // the API's clients send no version, and a parse error allocates
		t.Version, _ = proto.ParseVersion(version)
	}
	return t, true
}

// PastedValue returns the value of a cookie that an operator has copied from a browser, without its name and without
// the prefix that express-session gives it.
func PastedValue(cookie string) string {
	value := cookie[strings.Index(cookie, "=")+1:]
	return strings.TrimPrefix(strings.TrimPrefix(value, "s%3A"), "s:")
}

// MaxAge returns the cookie's Max-Age in seconds, or zero for a non-persistent cookie. It is derived from the absolute
// timeout only, because requests reset the idle timeout without reissuing the cookie.
func (s *Session) MaxAge(now time.Time) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.remember {
		return 0
	}
	age := rules.MaxCookieAge
	if absolute := s.view.Record.Absolute; absolute > 0 {
		age = min(age, s.view.Record.LoggedIn().Add(absolute).Sub(now))
	}
	return max(int(age/time.Second), 1)
}
