package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"klatch/internal/membership/inspect"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
	"klatch/proto"
)

// cachePage is the data of the Cache page, which explains how a request is handled.
type cachePage struct {
	Tenant, URL, Method, Headers string
	Explanation                  *inspect.Explanation // nil without a URL
}

// cache explains a request for the URL in the query. Only a POST can supply headers, which may contain cookies, or
// cause a fetch, which another site must not be able to trigger.
func (r request) cache() (any, error) {
	data := cachePage{Tenant: r.tenant, URL: r.query.Get("url"), Method: http.MethodGet}
	if data.URL == "" {
		return data, nil
	}
	if r.Method == http.MethodPost {
		data.Method = cmp.Or(r.PostForm.Get("method"), data.Method)
		data.Headers = r.PostForm.Get("headers")
	}
	q := inspect.CacheRequest{
		URL: data.URL, Method: data.Method, Fetch: r.PostForm.Has("fetch"),
		Headers: strings.FieldsFunc(data.Headers, func(c rune) bool { return c == '\r' || c == '\n' }),
	}
	if _, err := q.HTTP(r.ctx); err != nil {
		return nil, badInput{err}
	}
	explanation, err := r.Explain(r.ctx, inspect.CacheQuery{Tenant: r.tenant, Request: q})
	data.Explanation = &explanation
	return data, err
}

// purge purges the pages that the visitor describes.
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
		Title:   fmt.Sprintf("Purge for the tenant %.64q?", cmp.Or(r.tenant, proto.DefaultTenant)),
		Text:    text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:      "Purge",
		subject: cmp.Or(r.query.Get("by"), "url") + " " + redact.URL(what),
		run:     func() (string, error) { return r.receipt(r.Purge(r.ctx, r.tenant, pages)) },
	}, err
}
