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

// isTrusted reports whether an address belongs to a trusted proxy. Such a proxy may send the address and scheme of the client.
func (p *Proxy) isTrusted(remote string) bool { return contains(p.opts.Trusted, remote) }

// contains reports whether the remote address of a connection is in one of the networks.
func contains(networks []netip.Prefix, remote string) bool {
	address, err := netip.ParseAddrPort(remote)
	return err == nil && slices.ContainsFunc(networks, func(n netip.Prefix) bool { return n.Contains(address.Addr().Unmap()) })
}

// schemeOf returns the scheme that the client used. If a trusted proxy has sent the request, its X-Forwarded-Proto can change
// http to https.
func (p *Proxy) schemeOf(r *http.Request) string {
	if r.TLS != nil {
		return "https"
	}
	if said := r.Header["X-Forwarded-Proto"]; len(said) == 1 && strings.EqualFold(said[0], "https") && p.isTrusted(r.RemoteAddr) {
		return "https"
	}
	return "http"
}

// clientCert is the field in which proxies pass on the certificate of a client (RFC 9440).
const clientCert = "Client-Cert"

// overridesRequest reports whether a field can replace the host, path or method of a request. Some web frameworks read them from
// such fields, but the cache key does not include the fields. If the origin got such a field, a client could choose the response
// that other clients get for the URL.
func overridesRequest(method, name string) bool {
	switch name = asOriginsRead(name); name {
	case "Front-End-Https", "X-Host", "X-Original-Host", "X-Original-Uri", "X-Original-Url", "X-Rewrite-Uri", "X-Rewrite-Url",
		"X-Scheme", "X-Script-Name", "X-Url-Scheme":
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

// claimsIdentity reports whether a field tells the origin who the client is: its address, certificate or user. Origins trust
// such a field, so only trusted proxies may send it. The list includes the field Proxy, because CGI programs read it as the
// variable HTTP_PROXY.
func claimsIdentity(name string) bool {
	switch name = asOriginsRead(name); name {
	case "Proxy", "Client-Cert-Chain", "Remote-User", "X-Remote-User", "X-Envoy-External-Address":
		return true
	}
	if strings.HasPrefix(name, "Ssl-Client-") || strings.HasPrefix(name, "X-Ssl-") {
		return true
	}
	switch name[strings.LastIndexByte(name, '-')+1:] {
	case "Addr", "Cert", "Clientip", "Ip", "Ipv4", "Ipv6": // X-Real-IP, True-Client-IP, CF-Connecting-IP, X-Client-Cert, ...
		return true
	}
	return false
}

// asOriginsRead returns a field name as many origins see it: CGI, WSGI and PHP do not distinguish _ from -.
func asOriginsRead(name string) string {
	if strings.IndexByte(name, '_') < 0 {
		return name
	}
	return textproto.CanonicalMIMEHeaderKey(strings.ReplaceAll(name, "_", "-"))
}

// setForwarded adds the fields that tell the origin the client's address, and the host and scheme of the request. Host and
// scheme have the same form as in the cache key. If an untrusted client has sent such fields itself, setForwarded removes them.
// Otherwise the response could depend on them, and the cache could give this response to other clients.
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

// forwarded returns the Forwarded field (RFC 7239) with what this node knows of the client.
func forwarded(client netip.Addr, host, scheme string) string {
	name := client.String()
	if client.Is6() {
		name = `"[` + name + `]"`
	}
	return "for=" + name + `;host="` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(host) + `";proto=` + scheme
}
