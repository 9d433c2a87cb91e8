package caching

import (
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/textproto"
	"slices"
	"strings"

	"klatch/internal/listener/authority"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/rules"
)

// ingress decides what to believe of a request: its client, scheme and host, and the fields that reach the origin.
type ingress struct {
	trusted []netip.Prefix // see Options.Trusted
}

// isTrusted reports whether remote is a trusted proxy, which may supply the client's address and scheme.
func (in *ingress) isTrusted(remote string) bool { return contains(in.trusted, remote) }

// contains reports whether the address remote is in one of networks.
func contains(networks []netip.Prefix, remote string) bool {
	address, err := netip.ParseAddrPort(remote)
	return err == nil &&
		slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(address.Addr().Unmap()) })
}

// schemeOf returns the scheme the client used. A trusted proxy can upgrade it to https with X-Forwarded-Proto.
func (in *ingress) schemeOf(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	said := r.Header["X-Forwarded-Proto"]
	if len(said) == 1 && strings.EqualFold(said[0], "https") && in.isTrusted(r.RemoteAddr) {
		return "https"
	}
	return "http"
}

// setForwarded adds the forwarding fields for the client address, host and scheme, as the cache key describes them. The
// request must have passed [ingress.screenFields].
func (in *ingress) setForwarded(r *httputil.ProxyRequest) {
	if r.Out.Header.Get(clientCert) == "" {
		delete(r.Out.Header, clientCert) // only a mark for the policy
	}
	if in.isTrusted(r.In.RemoteAddr) {
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
	}
	r.SetXForwarded()
	scheme := in.schemeOf(r.In)
	r.Out.Host = authority.WithoutDefaultPort(scheme, r.In.Host)
	host := publicHost(r.In, scheme)
	r.Out.Header.Set("X-Forwarded-Host", host)
	r.Out.Header.Set("X-Forwarded-Proto", scheme)
	if address, err := netip.ParseAddrPort(r.In.RemoteAddr); err == nil {
		r.Out.Header.Set("Forwarded", forwarded(address.Addr().Unmap(), host, scheme))
	}
}

// publicHost returns the normalized host that the client asked for: the first in X-Forwarded-Host, or else Host. The
// request must have passed [ingress.screenFields].
func publicHost(r *http.Request, scheme string) string {
	host := r.Host
	if said := r.Header["X-Forwarded-Host"]; len(said) > 0 {
		if first, _, _ := strings.Cut(said[0], ","); first != "" {
			host = textproto.TrimString(first)
		}
	}
	return authority.WithoutDefaultPort(scheme, host)
}

// forwarded returns the value of the Forwarded field (RFC 7239).
func forwarded(client netip.Addr, host, scheme string) string {
	name := client.String()
	if client.Is6() {
		name = `"[` + name + `]"`
	}
	return "for=" + name + `;host="` + quotedPairs.Replace(host) + `";proto=` + scheme
}

// quotedPairs escapes the content of a quoted string (RFC 9110, section 5.6.4).
var quotedPairs = strings.NewReplacer(`\`, `\\`, `"`, `\"`)

// keyOf returns the cache key of a request to which effect has been applied.
func (in *ingress) keyOf(r *http.Request, site *Site, effect *rules.Effect) cacheKey {
	var space [96]byte
	partition := append(effect.AppendKey(space[:0], r.Header), in.forwardedKey(r)...)
	return cacheKey{site.Tenant, httpcache.PartitionedKey(in.schemeOf(r), r.Host, r.URL, partition)}
}
