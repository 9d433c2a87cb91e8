package authority

import (
	"net/url"
	"strings"
)

// WithoutDefaultPort parses the host of a request with [Parse]. It removes the port if this is the default port of the
// scheme. If the host is not valid, it returns the host escaped, so that no part of it can look like a path.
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
