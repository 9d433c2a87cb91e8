package caching

import (
	"cmp"
	"hash/maphash"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/inspect"
)

// notStoredReasons explains why a response was not stored: the values of httpcache.Storage.Reason, then the proxy's.
var notStoredReasons = map[string]string{
	"partial": "the origin sent a partial response",
	"request-status": "the origin's status may be specific to one request. " +
		"Set cache.error-ttl to cache errors",
	"request-no-store": "the request had Cache-Control: no-store",
	"rule":             "a rule that matches the response forbids caching it",
	"status": "nothing in the response makes it cacheable. Send Cache-Control: max-age, " +
		"or add a rule with ttl",
	"no-store": "the origin forbids caching with Cache-Control: no-store",
	"private":  "the origin sent Cache-Control: private, so the page is for one user",
	"set-cookie": "the response sets a cookie, so it may be for one user. " +
		"Omit the cookie, or add Cache-Control: public or s-maxage",
	"vary-any": "the response varies by * or by the client's address, or its Vary is malformed",
	"credentials": "the request had a cookie or other credentials, and the origin did not mark the response as " +
		"shareable. Send Cache-Control: public, or add a rule with ignore-cookies",
	"no-lifetime": "the response has no lifetime, and neither ETag nor Last-Modified. " +
		"Send Cache-Control: max-age, or add a rule with ttl",
	"no-cache": "the origin sent Cache-Control: no-cache, but neither ETag nor Last-Modified to revalidate with",
	"stale": "the response was stale on arrival and has neither ETag nor Last-Modified. " +
		"Send Cache-Control: max-age, or add a rule with ttl",

	"origin-failed": "the origin did not respond",
	"too-large":     "the body is larger than cache.max-object-bytes",
	"event-stream":  "event streams are never cached",
	"incomplete":    "the body was truncated, or there was no memory for it",
	"purged":        "it was purged while it was being fetched",
	"revalidated":   "the origin's 304 response no longer allows caching",
}

// requestClasses describes the requests with each level of credentials.
var requestClasses = [...]string{
	httpcache.Anonymous:  "without credentials",
	httpcache.Known:      "with cookies or keys",
	httpcache.Authorized: "with authorization",
}

// notStoredLog remembers why the latest response for a key and a class of requests was not stored. It is a
// direct-mapped table of at most 2 MB, so that uncacheable URLs cannot displace cached responses; a collision discards
// the older note. It holds neither URLs nor request fields, and is safe for concurrent use.
type notStoredLog [4096]atomic.Pointer[notStored]

var notStoredSeed = maphash.MakeSeed()

type notStored struct {
	hash                  uint64
	at                    time.Time
	status                int
	code                  string // see notStoredReasons
	cacheControl, cookies string
}

func (l *notStoredLog) slot(key cacheKey, class httpcache.Credentials) (*atomic.Pointer[notStored], uint64) {
	hash := maphash.Comparable(notStoredSeed, key) + uint64(class)
	return &l[hash%uint64(len(l))], hash
}

// noteStorage records why the response for m is not stored, or, if code is empty, that it is. response may be nil.
func (c *cache) noteStorage(m *miss, response *http.Response, code string) {
	slot, hash := c.notStored.slot(m.key, m.credentials)
	old := slot.Load()
	same := old != nil && old.hash == hash
	if code == "" {
		if same {
			slot.CompareAndSwap(old, nil)
		}
		return
	}
	now := c.opts.Now()
	if same && old.code == code && now.Sub(old.at) < time.Second {
		return // a busy URL allocates once a second
	}
	note := &notStored{hash: hash, at: now, code: code}
	if response != nil {
		note.status = response.StatusCode
		note.cookies = cookieNames(response.Header["Set-Cookie"])
		note.cacheControl = clip(strings.Join(response.Header["Cache-Control"], ", "))
	}
	slot.Store(note)
}

// cookieNames lists the names in Set-Cookie fields. It omits malformed cookies, whose text could be the value.
func cookieNames(lines []string) string {
	var names []string
	for _, line := range lines {
		if cookie, err := http.ParseSetCookie(line); err == nil {
			names = append(names, cookie.Name)
		}
	}
	return clip(strings.Join(names, ", "))
}

// clip returns a copy of the beginning of text.
func clip(text string) string { return strings.Clone(text[:min(len(text), 160)]) }

// find returns the notes for a key. own is the class of the request that is being explained.
func (l *notStoredLog) find(key cacheKey, own httpcache.Credentials) (found []inspect.NotStored) {
	for class, requests := range requestClasses {
		slot, hash := l.slot(key, httpcache.Credentials(class))
		if n := slot.Load(); n != nil && n.hash == hash {
			found = append(found, inspect.NotStored{
				Requests: requests, Selected: class == int(own), At: n.at, Status: n.status, Code: n.code,
				Reason:       cmp.Or(notStoredReasons[n.code], n.code),
				CacheControl: n.cacheControl, SetCookie: n.cookies,
			})
		}
	}
	return found
}
