package proxy

import (
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/textproto"
	"slices"
	"strings"

	"klatch/internal/sys/authority"
)

// isTrusted reports whether remote is a trusted proxy, which may supply the client's address and scheme.
func (p *Proxy) isTrusted(remote string) bool { return contains(p.opts.Trusted, remote) }

// contains reports whether the address remote is in one of networks.
func contains(networks []netip.Prefix, remote string) bool {
	address, err := netip.ParseAddrPort(remote)
	return err == nil &&
		slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(address.Addr().Unmap()) })
}

// schemeOf returns the scheme the client used. A trusted proxy can upgrade it to https with X-Forwarded-Proto.
func (p *Proxy) schemeOf(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	said := r.Header["X-Forwarded-Proto"]
	if len(said) == 1 && strings.EqualFold(said[0], "https") && p.isTrusted(r.RemoteAddr) {
		return "https"
	}
	return "http"
}

// clientCert is the field in which proxies forward a client certificate (RFC 9440).
const clientCert = "Client-Cert"

// overridesRequest reports whether a field can override the request's host, path or method. Some web frameworks honor
// such fields, but they are not part of the cache key, so forwarding them would allow cache poisoning.
func overridesRequest(method, name string) bool {
	switch name = normalizeFieldName(name); name {
	case "Front-End-Https", "X-Host", "X-Original-Host", "X-Original-Uri", "X-Original-Url", "X-Rewrite-Uri",
		"X-Rewrite-Url", "X-Scheme", "X-Script-Name", "X-Url-Scheme":
		return true
	case "X-Http-Method", "X-Http-Method-Override", "X-Method-Override":
		return method == http.MethodGet || method == http.MethodHead // responses to other methods are not stored
	}
	for word := range strings.SplitSeq(name, "-") { // X-Forwarded-Host, Forwarded-Proto, X-Forward-For, ...
		if word == "Forwarded" || word == "Forward" {
			return true
		}
	}
	return false
}

// claimsIdentity reports whether a field asserts the client's address, certificate or user. Origins trust these fields,
// so only trusted proxies may send them. Proxy is included because CGI exposes it as HTTP_PROXY.
func claimsIdentity(name string) bool {
	switch name = normalizeFieldName(name); name {
	case "Proxy", "Client-Cert-Chain", "Remote-User", "X-Remote-User", "X-Envoy-External-Address":
		return true
	}
	if strings.HasPrefix(name, "Ssl-Client-") || strings.HasPrefix(name, "X-Ssl-") {
		return true
	}
	switch name[strings.LastIndexByte(name, '-')+1:] {
	case "Addr", "Cert", "Clientip", "Ip", "Ipv4", "Ipv6": // e.g. X-Real-IP, CF-Connecting-IP, X-Client-Cert
		return true
	}
	return false
}

// normalizeFieldName normalizes a field name the way CGI, WSGI and PHP do, treating _ as -.
func normalizeFieldName(name string) string {
	if strings.IndexByte(name, '_') < 0 {
		return name
	}
	return textproto.CanonicalMIMEHeaderKey(strings.ReplaceAll(name, "_", "-"))
}

// setForwarded adds the forwarding fields for the client address, host and scheme, the latter two normalized as in the
// cache key. It strips such fields from untrusted clients to prevent cache poisoning.
func (p *Proxy) setForwarded(r *httputil.ProxyRequest) {
	trusted := p.isTrusted(r.In.RemoteAddr)
	for name := range r.Out.Header {
		if overridesRequest(r.In.Method, name) || !trusted && claimsIdentity(name) {
			delete(r.Out.Header, name)
		}
	}
	if trusted {
		r.Out.Header["X-Forwarded-For"] = r.In.Header["X-Forwarded-For"]
	}
	r.SetXForwarded()
	scheme := p.schemeOf(r.In)
	r.Out.Host = authority.WithoutDefaultPort(scheme, r.In.Host)
	r.Out.Header.Set("X-Forwarded-Host", r.Out.Host)
	r.Out.Header.Set("X-Forwarded-Proto", scheme)
	if address, err := netip.ParseAddrPort(r.In.RemoteAddr); err == nil {
		r.Out.Header.Set("Forwarded", forwarded(address.Addr().Unmap(), r.Out.Host, scheme))
	}
}

// forwarded returns the value of the Forwarded field (RFC 7239).
func forwarded(client netip.Addr, host, scheme string) string {
	name := client.String()
	if client.Is6() {
		name = `"[` + name + `]"`
	}
	return "for=" + name + `;host="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(host) + `";proto=` + scheme
}
