// Package identity recognizes the request header fields that identify a user. Origins and authenticating proxies define
// their own fields, so it is a heuristic that goes by the words in a field's canonical name.
package identity

import (
	"bytes"
	"strings"
)

// Likely reports whether a field states who the user is, or proves it, as X-Webauth-User and Cf-Access-Jwt-Assertion
// do. It does not allocate.
func Likely(name string) bool {
	if strings.HasPrefix(name, "Sec-") { // set only by browsers, e.g. Sec-Fetch-User on every click
		return false
	}
	var lower [16]byte // longer than any word below
	for previous, rest := "", name; rest != ""; {
		var word string
		word, rest = cutWord(rest)
		n := copy(lower[:], word)
		lower[0] |= 'a' - 'A' // in a canonical name, only the first letter of a word can be upper case
		switch string(lower[:n]) {
		case "assertion", "auth", "authenticated", "authentication", "authentik", "authorization", "authtoken",
			"authuser", "accesstoken", "bearer", "cert", "claim", "claims", "clientcert", "cn", "consumer", "dn",
			"email", "eppn", "groups", "iap", "identity", "idtoken", "jwt", "login", "mail", "oauth", "oidc", "openid",
			"principal", "remoteuser", "roles", "saml", "shib", "sso", "sub", "subject", "uid", "upn", "userid",
			"userinfo", "username", "vouch", "webauth":
			return true
		case "user":
			if !strings.EqualFold(rest, "agent") {
				return true
			}
		case "token":
			if !strings.EqualFold(previous, "csrf") && !strings.EqualFold(previous, "xsrf") {
				return true
			}
		case "fingerprint", "san", "serial", "sha1", "sha256": // of a certificate
			if strings.EqualFold(previous, "client") {
				return true
			}
		}
		previous = word
	}
	return false
}

// cutWord splits name at its first hyphen, underscore or dot.
func cutWord(name string) (word, rest string) {
	for i := range len(name) {
		if c := name[i]; c == '-' || c == '_' || c == '.' {
			return name[:i], name[i+1:]
		}
	}
	return name, ""
}

// Possible reports whether a field may identify the user, as Cookie and X-Api-Key may. It includes the [Likely] ones.
// It does not allocate, unless the name is unusually long.
func Possible(name string) bool {
	switch name {
	// Fast path for common fields.
	case "Accept", "Accept-Encoding", "Accept-Language", "Cache-Control", "Connection", "If-Modified-Since",
		"If-None-Match", "Pragma", "Priority", "Referer", "Upgrade-Insecure-Requests", "User-Agent", "Via",
		"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Port", "X-Forwarded-Proto", "X-Real-Ip", "X-Request-Id":
		return false
	}
	if strings.HasPrefix(name, "Sec-") {
		return false
	}
	lower := append(make([]byte, 0, 64), name...)
	for i, c := range lower {
		if 'A' <= c && c <= 'Z' {
			lower[i] = c - 'A' + 'a'
		}
	}
	for _, part := range [...]string{
		"access", "account", "assertion", "auth", "bearer", "cert", "cookie", "cred", "customer", "dpop", "identity",
		"jwt", "key", "login", "mail", "member", "openid", "pass", "principal", "secret", "session", "sign",
		"token", "user",
	} {
		if bytes.Contains(lower, []byte(part)) {
			return true
		}
	}
	for word := range strings.SplitSeq(name, "-") {
		if strings.EqualFold(word, "pin") || strings.EqualFold(word, "sid") {
			return true
		}
	}
	return Likely(name)
}
