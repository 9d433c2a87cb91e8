package caching

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/textproto"
	"slices"
	"strings"

	"klatch/internal/listener/authority"
	"klatch/module/proxy/internal/httpcache/identity"
)

// fieldKind classifies a request field by who may send it and by what the cache must do about it.
type fieldKind uint8

const (
	ordinaryField fieldKind = iota
	// credentialField identifies a user in a way that the origin must verify, as with a signed token. Any client may
	// send it, and it counts as Authorization.
	credentialField
	// overrideField replaces the URL or method in some web frameworks. It is always removed.
	overrideField

	// Only trusted proxies may send the remaining kinds.

	// connectionField describes the client's address or TLS connection.
	connectionField
	// identityField names a user whom a proxy has authenticated, without proof. It counts as Authorization.
	identityField
	// keyedField is any other X-Forwarded-* field. It may change the response, so it is part of the cache key.
	keyedField
)

// clientCert is the field in which proxies forward a client certificate (RFC 9440). With an empty value, it marks a
// request as authorized for the policy, and is not forwarded.
const clientCert = "Client-Cert"

// screenFields removes the fields that the origin must not see, and marks the request as authorized if it has an
// identity. It must precede the cache lookup, or a client could select another user's variant with a forged field.
func (in *ingress) screenFields(r *http.Request) {
	trusted := len(in.trusted) > 0 && in.isTrusted(r.RemoteAddr)
	authorized := !trusted && r.TLS != nil && len(r.TLS.PeerCertificates) > 0
	for name, values := range r.Header {
		switch kind := kindOf(r.Method, name); {
		case kind == ordinaryField:
		case kind == overrideField || !trusted && kind != credentialField:
			delete(r.Header, name)
		case (kind == identityField || kind == credentialField) && (len(values) > 1 || r.Header.Get(name) != ""):
			authorized = true
		}
	}
	if authorized && r.Header[clientCert] == nil {
		r.Header[clientCert] = []string{""}
	}
}

// kindOf classifies a field by its canonical name.
func kindOf(method, name string) fieldKind {
	switch name {
	case "Accept", "Accept-Encoding", "Accept-Language", "Cache-Control", "Connection", "Cookie", "If-Modified-Since",
		"If-None-Match", "Priority", "Referer", "Sec-Ch-Ua", "Sec-Ch-Ua-Mobile", "Sec-Ch-Ua-Platform", "Sec-Fetch-Dest",
		"Sec-Fetch-Mode", "Sec-Fetch-Site", "Sec-Fetch-User", "Upgrade-Insecure-Requests", "User-Agent":
		return ordinaryField // fast path for browsers
	case "Cdn-Loop", "Cf-Ipcountry", "Cf-Ray", "Cf-Visitor", "Traceparent", "Via", "X-Amzn-Trace-Id", "X-Request-Id":
		return ordinaryField // and for load balancers
	case "Authorization":
		return ordinaryField // the policy knows it
	case "Forwarded", "X-Forwarded-For", "X-Forwarded-Proto":
		return connectionField // setForwarded replaces them, but rules see them first
	case "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Prefix":
		return keyedField
	case "Front-End-Https", "X-Host", "X-Original-Host", "X-Original-Uri", "X-Original-Url", "X-Rewrite-Uri",
		"X-Rewrite-Url", "X-Scheme", "X-Script-Name", "X-Url-Scheme",
		"X-Forwarded-By", "X-Forwarded-Method", "X-Forwarded-Path", "X-Forwarded-Protocol", "X-Forwarded-Scheme",
		"X-Forwarded-Server", "X-Forwarded-Ssl", "X-Forwarded-Uri", "X-Forwarded-Url":
		return overrideField
	case "X-Http-Method", "X-Http-Method-Override", "X-Method-Override":
		if method == http.MethodGet || method == http.MethodHead { // responses to other methods are not stored
			return overrideField
		}
	case "Remote-User", "Remote-Email", "Remote-Groups", "Remote-Name", "X-Remote-User", "X-Remote-Group",
		"X-Amzn-Oidc-Identity":
		return identityField
	case "Proxy", "Client-Cert-Chain", "X-Envoy-External-Address": // CGI exposes Proxy as HTTP_PROXY
		return connectionField
	}
	if strings.IndexByte(name, '_') >= 0 || strings.IndexByte(name, '.') >= 0 {
		return kindOfAlias(method, name)
	}
	return kindByPattern(name)
}

// kindOfAlias classifies a name with underscores or dots, which CGI, WSGI or PHP cannot tell from hyphens. A trusted
// proxy overwrites only the hyphenated name, so an alias may be the client's even if that proxy forwards it.
func kindOfAlias(method, name string) fieldKind {
	name = textproto.CanonicalMIMEHeaderKey(strings.ReplaceAll(strings.ReplaceAll(name, "_", "-"), ".", "-"))
	kind := kindOf(method, name)
	if kind == ordinaryField || kind == credentialField ||
		strings.HasPrefix(name, "Oidc-Claim-") { // mod_auth_openidc itself writes OIDC_CLAIM_
		return kind
	}
	return overrideField
}

// kindByPattern classifies the names that kindOf does not list.
func kindByPattern(name string) fieldKind {
	last := name[strings.LastIndexByte(name, '-')+1:]
	standard := strings.HasPrefix(name, "X-Forwarded-")
	tls := strings.HasPrefix(name, "Ssl-Client-") || strings.HasPrefix(name, "X-Ssl-")
	switch {
	case !standard && mentionsForwarding(name):
		return overrideField // Forwarded-Proto, X-Forward-For, ...
	case last == "Addr", last == "Clientip", last == "Ip", last == "Ipv4", last == "Ipv6": // X-Real-IP, ...
		return connectionField
	case identity.Likely(name):
		if standard || tls || last == "Cert" || strings.HasPrefix(name, "X-Auth-Request-") || isAsserted(name, last) {
			return identityField
		}
		return credentialField
	case tls:
		return connectionField
	case standard:
		return keyedField
	}
	return ordinaryField
}

// isAsserted reports whether a well-known authenticating proxy sends a field as plain text, which origins take on
// trust. Other names may be an application's own credentials, so they are not removed.
func isAsserted(name, lastWord string) bool {
	if lastWord == "Jwt" || lastWord == "Token" || lastWord == "Accesstoken" || lastWord == "Idtoken" {
		return false
	}
	for _, prefix := range [...]string{
		"Cf-Access-Authenticated-", "Oidc-Claim-", "Tailscale-User-", "X-Amzn-Mtls-", "X-Authentik-",
		"X-Goog-Authenticated-", "X-Ms-Client-Principal", "X-Pomerium-Claim-", "X-Vouch-", "X-Webauth-",
	} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

func mentionsForwarding(name string) bool {
	for word := range strings.SplitSeq(name, "-") {
		if word == "Forwarded" || word == "Forward" {
			return true
		}
	}
	return false
}

// forwardedKey returns the cache key's suffix for the keyed fields of a screened request, or "" if they only repeat its
// URL. The suffix is a URL fragment, which purges ignore, and a hash, since keys are stored on disk and sent to peers.
func (in *ingress) forwardedKey(r *http.Request) string {
	if len(in.trusted) == 0 {
		return ""
	}
	var fields []string
	for name, values := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") && kindOf(r.Method, name) == keyedField &&
			!in.repeatsURL(r, name, values) {
			fields = append(fields, fmt.Sprintf("%s%q", name, values))
		}
	}
	if fields == nil {
		return ""
	}
	slices.Sort(fields)
	digest := sha256.Sum256([]byte(strings.Join(fields, "\n")))
	return "#" + base64.RawURLEncoding.EncodeToString(digest[:])
}

// repeatsURL reports whether a keyed field states only the request's own host or port, as load balancers do.
func (in *ingress) repeatsURL(r *http.Request, name string, values []string) bool {
	switch {
	case len(values) != 1:
		return false
	case name == "X-Forwarded-Host":
		scheme := in.schemeOf(r)
		return publicHost(r, scheme) == authority.WithoutDefaultPort(scheme, r.Host)
	case name != "X-Forwarded-Port":
		return false
	}
	if colon := strings.LastIndexByte(r.Host, ':'); colon > strings.LastIndexByte(r.Host, ']') {
		return values[0] == r.Host[colon+1:]
	}
	if in.schemeOf(r) == "https" {
		return values[0] == "443"
	}
	return values[0] == "80"
}
