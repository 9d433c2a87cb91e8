// Package inbound provides the request validation that runs first on every listener.
package inbound

import (
	"net/http"
	"strings"

	"klatch/internal/http/problem"
	"klatch/internal/listener/authority"
)

// Check rejects TRACE and CONNECT, closes the connection if [ClosesConnection] requires it, and applies [CheckHost].
func Check(next http.Handler) http.Handler {
	next = CheckHost(next)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ClosesConnection(r) {
			w.Header().Set("Connection", "close")
		}
		if r.Method == http.MethodTrace || r.Method == http.MethodConnect {
			problem.New(http.StatusNotImplemented, "method-not-supported", "This server does not support the method",
				"%s is not supported for any resource.", r.Method).Write(w)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// CheckHost rejects requests with an invalid host, and normalizes Request.Host with authority.Parse. The host selects
// the tenant, so all later handlers must agree on it.
func CheckHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, err := authority.Parse(r.Host)
		if err != nil || r.URL.User != nil || !agrees(r.Header["Host"], r.Host) {
			problem.New(http.StatusBadRequest, "bad-host", "The request has no valid host",
				"%.100q is not a valid host, or it differs from the Host field. "+
					"Send one host, such as shop.example or shop.example:8080.", r.Host).Write(w)
			return
		}
		if r.Host != host {
			clean := *r
			clean.Host = host
			r = &clean
		}
		next.ServeHTTP(w, r)
	})
}

// SameOrigin rejects cross-origin browser requests that could change state.
func SameOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(problem.New(http.StatusForbidden, "cross-origin", "Cross-origin request refused",
		"The request came from a page on another site. Call the API from a server."))
	return protection.Handler(next)
}

// ClosesConnection reports whether the connection must be closed after r because it has Transfer-Encoding. This
// prevents request smuggling: if r also has Content-Length, a front proxy may frame the body differently (RFC 9112,
// section 6.1). net/http does not expose whether both were present, so all such requests are affected.
func ClosesConnection(r *http.Request) bool { return r.ProtoMajor == 1 && len(r.TransferEncoding) > 0 }

// agrees reports whether an HTTP/2 request's Host fields match its :authority (RFC 9113, section 8.3.1). For HTTP/1.1,
// fields is empty: net/http moves Host to Request.Host and rejects duplicates.
func agrees(fields []string, host string) bool {
	return len(fields) == 0 || len(fields) == 1 && fields[0] == host
}

// DropKlatchHeaders strips request headers prefixed with Klatch-, such as Klatch-Tenant. Use it on all listeners except
// the API's.
func DropKlatchHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			if IsKlatchHeader(name) {
				delete(r.Header, name)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// IsDeliberate reports whether the sender of r has meant to call klatch. An application that fetches a visitor's URL,
// as for a link preview, can be pointed at a node on its host, but sends none of klatch's headers.
func IsDeliberate(r *http.Request) bool {
	for name := range r.Header {
		if IsKlatchHeader(name) {
			return true
		}
	}
	return strings.HasPrefix(r.Header.Get("Authorization"), "Bearer ") // a URL can only supply "Basic"
}

// IsKlatchHeader reports whether name starts with klatch- or klatch_, which CGI, WSGI and PHP treat as equivalent.
func IsKlatchHeader(name string) bool {
	const prefix = "klatch"
	return len(name) > len(prefix) && (name[len(prefix)] == '-' || name[len(prefix)] == '_') &&
		strings.EqualFold(name[:len(prefix)], prefix)
}

// AcceptsHTML reports whether r explicitly accepts HTML, as browsers do. Other clients accept only other types, or */*.
func AcceptsHTML(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }
