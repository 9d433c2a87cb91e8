package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"klatch/internal/cache/purge"
	"klatch/internal/membership/inspect"
	"klatch/internal/sys/authority"
	"klatch/proto"
)

// Cached describes how this node's HTTP cache handled a page.
type Cached struct {
	Hit    bool          // served from memory
	Kept   bool          // the page is cached
	Age    time.Duration // time since the origin sent it
	Left   time.Duration // remaining freshness lifetime
	Status int           // of the response
	Reason string        // why the page is not cached; see httpcache.Storage
	Header http.Header   // of the response
}

// reasons explains each value of Cached.Reason.
var reasons = map[string]string{
	"partial": "the origin sent a partial response",
	"request-status": "the origin returned an error that may be specific to this request. " +
		"Set cache.error-ttl to cache such responses",
	"status":   "nothing in the response makes it cacheable: add Cache-Control: max-age=60",
	"no-store": "the origin forbids caching with Cache-Control: no-store",
	"private":  "the origin sent Cache-Control: private, so the page is for one user",
	"set-cookie": "the response sets a cookie, so it may be for one user. " +
		"Omit the cookie, or add Cache-Control: public or s-maxage",
	"vary-any":    "the origin sent Vary: *, so the page cannot be reused",
	"credentials": "the request has credentials, and the origin does not mark the response as shareable",
	"stale":       "it is already stale on arrival and has neither ETag nor Last-Modified",
}

// Why explains why the page is not cached.
func (c Cached) Why() string {
	if text := reasons[c.Reason]; text != "" {
		return text
	}
	return "the page was evicted or is too large: see cache.max-object-bytes"
}

// cachePage is the data of the Cache page, which shows where a URL is cached.
type cachePage struct {
	Tenant, URL string
	Entries     survey[[]inspect.CacheEntry]
	Keepers     int     // number of nodes that have the page cached
	Found       *Cached // nil unless the console fetched the page
}

// cache lists the cache entries for the URL in the query. If there are none, or on request, it also fetches the page
// like a browser without cookies, so that the response can show why it is not cached.
func (c *Console) cache(r *http.Request) (any, error) {
	query := r.URL.Query()
	data := cachePage{Tenant: query.Get("tenant"), URL: query.Get("url")}
	if data.URL == "" {
		return data, nil
	}
	target, err := parsePage(data.URL)
	if err != nil {
		return nil, err
	}
	subject := inspect.Subject{Tenant: data.Tenant, URL: target.String()}
	data.Entries = surveyAll(r.Context(), c.Cluster, inspect.EntriesMethod, subject)
	for _, reply := range data.Entries.Replies {
		data.Keepers += min(len(reply.Value), 1)
	}
	if data.Keepers > 0 && !query.Has("ask") {
		return data, nil
	}
	if c.Look == nil {
		return nil, errors.New("this node has no cache: see the settings proxy and origin")
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return data, nil // do not let other sites trigger origin requests
	}
	found, err := c.Look(r.Context(), target.String(), r.RemoteAddr)
	if found.Header["Set-Cookie"] != nil {
		found.Header.Set("Set-Cookie", "(hidden)")
	}
	data.Found = &found
	return data, err
}

// parsePage parses a page URL and normalizes its host as the proxy does.
func parsePage(text string) (*url.URL, error) {
	target, err := url.Parse(text)
	if err == nil {
		target.Host, err = authority.Parse(target.Host)
	}
	if err != nil || target.Host == "" || target.Scheme != "http" && target.Scheme != "https" {
		return nil, fmt.Errorf("%.100q is not a URL such as http://shop.example/tea", text)
	}
	return target, nil
}

// purgeOf returns the purge selector for a query, and a description of it.
func purgeOf(query url.Values) (selector purge.Selector, text string) {
	what := query.Get("what")
	switch query.Get("by") {
	case "tag":
		return purge.Selector{Tags: []string{what}}, "All pages with the tag " + what
	case "prefix":
		return purge.Selector{Prefix: what}, "Everything below " + what
	default:
		return purge.Selector{URLs: []string{what}}, "The page " + what
	}
}

func (c *Console) confirmPurge(query url.Values) (question, error) {
	if query.Get("what") == "" {
		return question{}, errors.New("specify what to purge")
	}
	purge, text := purgeOf(query)
	_, err := purge.Scopes()
	return question{
		Title: fmt.Sprintf("Purge for the tenant %.64q?", cmp.Or(query.Get("tenant"), proto.DefaultTenant)),
		Text:  fmt.Sprintf("%s will be purged on all nodes. The next request goes to the origin.", text),
		Do:    "Purge",
	}, err
}

func (c *Console) purge(ctx context.Context, query url.Values) (string, error) {
	purge, _ := purgeOf(query)
	unconfirmed, err := c.Purge(ctx, query.Get("tenant"), purge)
	return c.receipt(unconfirmed), err
}
