package inbound

import (
	"net/http"
	"net/netip"

	"klatch/internal/http/problem"
	"klatch/internal/listener/authority"
)

// LocalOnly accepts a request only if its host is:
//   - localhost or a loopback address,
//   - a host for which named returns true, or
//   - empty, which rules out a browser.
//
// It must run after [Check]. If named is nil, every host is accepted.
//
// LocalOnly protects unauthenticated loopback listeners from DNS rebinding. An attacker can point a domain at 127.0.0.1
// so that its pages can reach the listener from a local browser, but the browser still sends that domain as the host.
func LocalOnly(named func(host string) bool, next http.Handler) http.Handler {
	if named == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "" && !isLocal(authority.Name(r.Host)) && !named(r.Host) {
			problem.New(http.StatusMisdirectedRequest, "foreign-host", "This host may not be used here",
				"Without tokens, only programs on this machine may call this listener. "+
					"Use 127.0.0.1, localhost or a configured host, or set up tokens (--api-tokens).").Write(w)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isLocal(name string) bool {
	ip, err := netip.ParseAddr(name)
	return name == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
