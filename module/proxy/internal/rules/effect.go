package rules

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"maps"
	"net/http"
	"slices"
	"strings"

	"klatch/module/proxy/internal/origins"
)

// Effect is the combined effect of the rules that match a request. It is immutable. A nil *Effect does nothing.
type Effect struct {
	selection
	list       *List
	actions    actions // of the matched rules that do not depend on the response
	onResponse bool    // some matched rules depend on the response
	digest     string  // see AppendKey
}

// digestBytes is the length to which hashes in cache keys are truncated.
const digestBytes = 15

func (l *List) newEffect(s selection) *Effect {
	e := &Effect{selection: s, list: l}
	var digests []byte
	for i, r := range l.rules {
		matched := s.matched.has(i)
		if matched && r.onResponse() {
			e.onResponse = true
		} else if matched {
			e.actions.merge(&r.actions)
		}
		// A rule counts even if it matches only other requests for the URL: before it existed, their responses were
		// stored under this request's key.
		if s.forURL.has(i) && r.digest != nil {
			mark := byte('-')
			if matched {
				mark = '+'
			}
			digests = append(append(digests, mark), r.digest...)
		}
	}
	if s.ambiguous {
		e.actions.Bypass = new(true)
	}
	if digests != nil {
		sum := sha256.Sum256(digests)
		e.digest = base64.RawURLEncoding.EncodeToString(sum[:digestBytes])
	}
	return e
}

// merge applies the actions of a later rule: values replace earlier ones, and lists are joined.
func (a *actions) merge(later *actions) {
	a.Bypass = cmp.Or(later.Bypass, a.Bypass)
	a.IgnoreNoCache = cmp.Or(later.IgnoreNoCache, a.IgnoreNoCache)
	a.Invalidate = cmp.Or(later.Invalidate, a.Invalidate)
	a.TTL = cmp.Or(later.TTL, a.TTL)
	a.DefaultTTL = cmp.Or(later.DefaultTTL, a.DefaultTTL)
	a.MaxTTL = cmp.Or(later.MaxTTL, a.MaxTTL)
	a.StaleWhileRevalidate = cmp.Or(later.StaleWhileRevalidate, a.StaleWhileRevalidate)
	a.StaleIfError = cmp.Or(later.StaleIfError, a.StaleIfError)
	if later.origins != nil {
		a.Origin, a.origins = later.Origin, later.origins
	}
	join(&a.IgnoreQuery, later.IgnoreQuery)
	join(&a.KeepQuery, later.KeepQuery)
	join(&a.IgnoreCookies, later.IgnoreCookies)
	join(&a.KeepCookies, later.KeepCookies)
	join(&a.KeyCookies, later.KeyCookies)
	join(&a.Vary, later.Vary)
	join(&a.Tags, later.Tags)
	join(&a.PurgeTags, later.PurgeTags)
	mergeHeaders(&a.SetRequestHeaders, &a.RemoveRequestHeaders, later.SetRequestHeaders, later.RemoveRequestHeaders)
	mergeHeaders(&a.SetResponseHeaders, &a.RemoveResponseHeaders, later.SetResponseHeaders, later.RemoveResponseHeaders)
}

// join appends more to list. The list becomes non-nil if more is, even if that is empty.
func join(list *[]string, more []string) {
	if more != nil && *list == nil {
		*list = make([]string, 0, len(more))
	}
	*list = append(*list, more...)
}

// mergeHeaders applies a later rule's changes of headers. Removals take effect before values are set, so only a later
// removal needs to undo anything.
func mergeHeaders(set *map[string]string, remove *[]string, laterSet map[string]string, laterRemove []string) {
	join(remove, laterRemove)
	for _, name := range laterRemove {
		delete(*set, name)
	}
	if laterSet != nil && *set == nil {
		*set = map[string]string{}
	}
	maps.Copy(*set, laterSet)
}

func isTrue(b *bool) bool { return b != nil && *b }

// Bypass reports whether the request must go to the origin without using the cache.
func (e *Effect) Bypass() bool { return e != nil && isTrue(e.actions.Bypass) }

// Origin returns the origins that the rules choose, or nil for those of the site.
func (e *Effect) Origin() *origins.List {
	if e == nil {
		return nil
	}
	return e.actions.origins
}

// AppendKey appends to a URL's cache key the part that depends on the rules, if any, in the form of a URL fragment. It
// consists of a digest of the rules that affect what is stored for the URL, and one of the cookies in key-cookies. A
// change of rules therefore orphans exactly the responses that it affects, in memory, on disk and on peers.
func (e *Effect) AppendKey(key []byte, request http.Header) []byte {
	if e == nil || e.digest == "" {
		return key
	}
	key = append(append(key, '#'), e.digest...)
	if e.actions.KeyCookies == nil {
		return key
	}
	cookies := e.appendKeyCookies(make([]byte, 0, 256), request)
	if len(cookies) == 0 {
		return key
	}
	sum := sha256.Sum256(cookies)
	return base64.RawURLEncoding.AppendEncode(append(key, '.'), sum[:digestBytes])
}

// KeysByCookie reports whether the request has a cookie that key-cookies makes part of its cache key.
func (e *Effect) KeysByCookie(request http.Header) bool {
	return e != nil && e.actions.KeyCookies != nil && len(e.appendKeyCookies(make([]byte, 0, 256), request)) > 0
}

// KeysByAllCookies reports whether the request has cookies, and key-cookies or vary makes all of them part of its key.
func (e *Effect) KeysByAllCookies(request http.Header) bool {
	switch {
	case e == nil || request["Cookie"] == nil:
		return false
	case slices.Contains(e.actions.Vary, "Cookie"):
		return true
	case e.actions.KeyCookies == nil:
		return false
	}
	for _, line := range request["Cookie"] {
		for cookie := range strings.SplitSeq(line, ";") {
			if strings.TrimSpace(cookie) != "" && !e.keysBy(cookie) {
				return false
			}
		}
	}
	return true
}

func (e *Effect) appendKeyCookies(cookies []byte, request http.Header) []byte {
	for _, line := range request["Cookie"] {
		for cookie := range strings.SplitSeq(line, ";") {
			if e.keysBy(cookie) {
				cookies = append(append(cookies, strings.TrimSpace(cookie)...), ';')
			}
		}
	}
	return cookies
}

// keysBy reports whether key-cookies matches a cookie in its wire form.
func (e *Effect) keysBy(cookie string) bool {
	var found hits
	e.list.cookieKey.findPair(cookie, &found)
	e.list.cookieKey.findHidden(cookie, inCookie, &found)
	return found.plain.intersects(&e.matched)
}

// combine merges the actions of the given rules.
func (l *List) combine(rules *set) (combined actions) {
	for i, r := range l.rules {
		if rules.has(i) {
			combined.merge(&r.actions)
		}
	}
	return combined
}
