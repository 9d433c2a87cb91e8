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

// Cached says what the cache of this node does with a page.
type Cached struct {
	Hit    bool          // the page was in memory
	Kept   bool          // the cache keeps the page
	Age    time.Duration // since the origin has sent it
	Left   time.Duration // the page is fresh for so long
	Status int           // of the response
	Reason string        // why the page is not kept: see httpcache.Storage
	Header http.Header   // of the response
}

// reasons says in words why a page is not kept.
var reasons = map[string]string{
	"partial":        "the server has sent only a part of it",
	"request-status": "the server has answered with an error that may be due to this request alone. The setting cache.error-ttl keeps such answers",
	"status":         "nothing in the answer allows a cache to keep it: add Cache-Control: max-age=60",
	"no-store":       "the server forbids it with Cache-Control: no-store",
	"private":        "the server says Cache-Control: private, so the page is for one user",
	"set-cookie":     "the answer sets a cookie, so it may be for one user. Leave the cookie out, or add Cache-Control: public or s-maxage",
	"vary-any":       "the server says Vary: *, so no other request gets the same page",
	"credentials":    "the request has credentials, and the server does not allow to share the answer",
	"stale":          "it is too old when it arrives, and has neither ETag nor Last-Modified",
}

// Why says why the page is not kept.
func (c Cached) Why() string {
	if text := reasons[c.Reason]; text != "" {
		return text
	}
	return "other pages needed the memory, or the page is too large: see cache.max-object-bytes"
}

// cachePage says where a page is kept.
type cachePage struct {
	Tenant, URL string
	Copies      survey[[]inspect.Copy]
	Keepers     int     // how many nodes have a copy
	Found       *Cached // nil: the console has not asked for the page
}

// cache shows the copies of the page that the query names. If there are none, or the visitor wants it, cache then asks for the page as
// a browser without cookies does. The answer shows why the page is not kept.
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
	data.Copies = surveyAll(r.Context(), c.Cluster, inspect.CopiesMethod, inspect.Subject{Tenant: data.Tenant, URL: target.String()})
	for _, answer := range data.Copies.Answers {
		data.Keepers += min(len(answer.Value), 1)
	}
	if data.Keepers > 0 && !query.Has("ask") {
		return data, nil
	}
	if c.Look == nil {
		return nil, errors.New("this node has no cache: see the settings proxy and origin")
	}
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return data, nil // another web site must not send requests to the origin this way
	}
	found, err := c.Look(r.Context(), target.String(), r.RemoteAddr)
	if found.Header["Set-Cookie"] != nil {
		found.Header.Set("Set-Cookie", "(hidden)")
	}
	data.Found = &found
	return data, err
}

// parsePage reads the URL of a page. Its host gets the form in which the proxy sees it.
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

// purgeOf returns what the query wants to purge.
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

func (c *Console) askPurge(query url.Values) (question, error) {
	if query.Get("what") == "" {
		return question{}, errors.New("say what to purge")
	}
	purge, text := purgeOf(query)
	_, err := purge.Scopes()
	return question{
		Title: fmt.Sprintf("Purge for the tenant %.64q?", cmp.Or(query.Get("tenant"), proto.DefaultTenant)),
		Text:  fmt.Sprintf("%s will leave the caches of all nodes. The next request fetches it from the server.", text),
		Do:    "Purge",
	}, err
}

func (c *Console) purge(ctx context.Context, query url.Values) (string, error) {
	purge, _ := purgeOf(query)
	unconfirmed, err := c.Purge(ctx, query.Get("tenant"), purge)
	return c.receipt(unconfirmed), err
}
