package inbound

import (
	"net/http"
	"net/netip"

	"klatch/internal/sys/authority"
	"klatch/internal/web/problem"
)

// LocalOnly accepts a request only if its host is one of these:
//   - localhost or a loopback address,
//   - a host for which named returns true,
//   - no host at all: such a request does not come from a browser.
//
// Each request must have passed [Check].
//
// LocalOnly protects against DNS rebinding. Use it for listeners on a loopback address that need no token. An attacker can give
// the name of a website the address 127.0.0.1. Pages of this website could then call the listener from a browser on this machine.
// But the browser still sends the name of the website as the host, so LocalOnly refuses the request.
func LocalOnly(named func(host string) bool, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Host != "" && !isLocal(authority.Name(r.Host)) && !named(r.Host) {
			problem.Problem{
				Name: "foreign-host", Status: http.StatusMisdirectedRequest, Title: "This host may not be used here",
				Detail: "Without tokens, only programs on this machine may call this listener. Use 127.0.0.1, localhost or a configured host, or set up tokens (--api-tokens).",
			}.Write(w)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isLocal(name string) bool {
	ip, err := netip.ParseAddr(name)
	return name == "localhost" || err == nil && ip.Unmap().IsLoopback()
}
