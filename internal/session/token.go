package session

import (
	"strings"

	"klatch/proto"
)

// Token is the content of a session cookie: <secret>~<version>.<route>. HAProxy, Apache and nginx can choose the node by the part
// after the dot. Everything but the secret may be missing or forged without harm. A wrong version costs at most one read of the
// store a second, and the route is only a hint to the balancer.
type Token struct {
	Secret   Secret
	Version  proto.Version // the version of the session that the client has seen last
	Route    string        // the node that serves the session
	Remember bool          // the cookie outlives the browser; shown by a "p" for persistent after the version
}

const persistent = "p"

// Cookie returns the value of the cookie. It contains the secret in clear.
func (t Token) Cookie() string {
	mark := ""
	if t.Remember {
		mark = persistent
	}
	return string(t.Secret) + "~" + t.Version.String() + mark + "." + t.Route
}

// ParseToken reads the value of a cookie. It returns false if the cookie has no secret. If the version is missing or malformed,
// Token.Version is zero.
func ParseToken(s string) (Token, bool) {
	var t Token
	s, t.Route, _ = strings.Cut(s, ".")
	secret, version, _ := strings.Cut(s, "~")
	if !ValidID(secret) {
		return Token{}, false
	}
	t.Secret = Secret(secret)
	version, t.Remember = strings.CutSuffix(version, persistent)
	t.Version, _ = proto.ParseVersion(version)
	return t, true
}
