package authority

import (
	"net/url"
	"strings"
)

// WithoutDefaultPort is like [Parse] but also strips the scheme's default port. An invalid host is returned escaped, so
// that no part of it can be mistaken for a path.
func WithoutDefaultPort(scheme, host string) string {
	parsed, err := Parse(host)
	if err != nil {
		return url.PathEscape(host)
	}
	port := ":443"
	if strings.EqualFold(scheme, "http") {
		port = ":80"
	}
	return strings.TrimSuffix(parsed, port)
}
