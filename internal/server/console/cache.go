package console

import (
	"cmp"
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
	return cmp.Or(reasons[c.Reason], "the page was evicted or is too large: see cache.max-object-bytes")
}

// cachePage is the data of the Cache page, which shows where a URL is cached.
type cachePage struct {
	Tenant, URL string
	Entries     inspect.Survey[[]inspect.CacheEntry]
	Holders     int     // number of nodes that have the page cached
	Found       *Cached // nil unless the console fetched the page
}

// cache lists the cache entries for the URL in the query. If there are none, or on request, it also fetches the page
// like a browser without cookies, so that the response can show why it is not cached.
func (r request) cache() (any, error) {
	data := cachePage{Tenant: r.tenant, URL: r.query.Get("url")}
	if data.URL == "" {
		return data, nil
	}
	target, err := parsePage(data.URL)
	if err != nil {
		return nil, err
	}
	subject := inspect.Subject{Tenant: data.Tenant, URL: target.String()}
	data.Entries = inspect.SurveyAll(r.ctx, r.Cluster, inspect.EntriesMethod, subject)
	for _, reply := range data.Entries.Replies {
		data.Holders += min(len(reply.Value), 1)
	}
	if data.Holders > 0 && !r.query.Has("ask") {
		return data, nil
	}
	if r.Fetch == nil {
		return nil, errors.New("this node has no cache: see the settings proxy and origin")
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return data, nil // do not let other sites trigger origin requests
	}
	found, err := r.Fetch(r.ctx, target.String(), r.RemoteAddr)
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

func (r request) purge() (plan, error) {
	what := r.query.Get("what")
	if what == "" {
		return plan{}, errors.New("specify what to purge")
	}
	pages, text := purge.Selector{URLs: []string{what}}, "The page "
	switch r.query.Get("by") {
	case "tag":
		pages, text = purge.Selector{Tags: []string{what}}, "All pages with the tag "
	case "prefix":
		pages, text = purge.Selector{Prefix: what}, "Everything below "
	}
	_, err := pages.Scopes()
	return plan{
		Title: fmt.Sprintf("Purge for the tenant %.64q?", cmp.Or(r.tenant, proto.DefaultTenant)),
		Text:  text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:    "Purge",
		run:   func() (string, error) { return r.receipt(r.Purge(r.ctx, r.tenant, pages)) },
	}, err
}
