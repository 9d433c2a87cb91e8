// Package inbound has the first checks for each request, on every listener.
package inbound

import (
	"fmt"
	"net/http"
	"strings"

	"klatch/internal/sys/authority"
	"klatch/internal/web/problem"
)

// Check refuses requests with an invalid host, and the methods TRACE and CONNECT. It changes Request.Host to the form that
// authority.Parse returns. So later handlers need not parse the host again. Check also closes the connection after some requests;
// see [ClosesConnection].
func Check(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if ClosesConnection(r) {
			w.Header().Set("Connection", "close")
		}
		if r.Method == http.MethodTrace || r.Method == http.MethodConnect {
			problem.Problem{
				Name: "method-not-supported", Status: http.StatusNotImplemented, Title: "This server does not support the method",
				Detail: r.Method + " is not supported for any resource.",
			}.Write(w)
			return
		}
		host, err := authority.Parse(r.Host)
		if err != nil || r.URL.User != nil || !agrees(r.Header["Host"], r.Host) {
			problem.Problem{
				Name: "bad-host", Status: http.StatusBadRequest, Title: "The request has no valid host",
				Detail: fmt.Sprintf("%.100q is not a valid host, or it differs from the Host field. Send one host, such as shop.example or shop.example:8080.", r.Host),
			}.Write(w)
			return
		}
		if r.Host != host {
			clean := *r
			clean.Host, r = host, &clean
		}
		next.ServeHTTP(w, r)
	})
}

// ClosesConnection reports whether a connection must close after the answer to a request, because the request has Transfer-Encoding.
// If it also has Content-Length, a proxy in front of this node may see another end of the body, and take the rest for a second request
// (RFC 9112, section 6.1). Only such requests would need it, but net/http does not tell them from others.
func ClosesConnection(r *http.Request) bool { return r.ProtoMajor == 1 && len(r.TransferEncoding) > 0 }

// agrees reports whether the Host fields of an HTTP/2 request are equal to its :authority (RFC 9113, section 8.3.1). An HTTP/1.1
// request has no Host field here, because net/http has moved it to Request.Host and refuses a second one.
func agrees(fields []string, host string) bool {
	return len(fields) == 0 || len(fields) == 1 && fields[0] == host
}

// DropKlatchHeaders removes all header fields whose names begin with Klatch-, such as Klatch-Tenant, from each request. Use it
// for every listener except the API listeners.
func DropKlatchHeaders(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name := range r.Header {
			if isKlatchHeader(name) {
				delete(r.Header, name)
			}
		}
		next.ServeHTTP(w, r)
	})
}

// isKlatchHeader reports whether the name of a field begins with klatch- or klatch_. Many servers (CGI, WSGI, PHP) treat both as
// the same name.
func isKlatchHeader(name string) bool {
	const prefix = "klatch"
	return len(name) > len(prefix) && (name[len(prefix)] == '-' || name[len(prefix)] == '_') && strings.EqualFold(name[:len(prefix)], prefix)
}
