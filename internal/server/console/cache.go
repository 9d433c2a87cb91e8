package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/cache/rules"
	"klatch/internal/config"
	"klatch/internal/membership/inspect"
	"klatch/internal/node"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
	"klatch/internal/tenant"
)

// cachePages are the console's pages for the HTTP cache.
type cachePages struct{ explain inspect.Explainer }

// CachePages returns the console's pages for the HTTP cache.
func CachePages(explain inspect.Explainer) page.Set {
	p := cachePages{explain}
	return page.Set{
		Templates: files,
		Pages: []page.Page{{
			Path: "/cache", Title: "Cache", Need: admin.ViewTenant, Host: hostIn("url"), Form: true, Data: true,
			Load: p.cache,
		}},
		Actions: []page.Action{{Path: "/cache/purge", Need: admin.ManageData, Host: hostIn("what"), Prepare: p.purge}},

		TenantSettings: rulesSetting,
	}
}

// hostIn selects the tenant that serves the URL in a query parameter.
func hostIn(parameter string) page.HostFunc {
	return func(query url.Values) string {
		target, err := inspect.ParseURL(query.Get(parameter))
		if err != nil {
			return ""
		}
		return target.Host
	}
}

// rulesSetting describes a tenant's rules as a setting.
func rulesSetting(found *node.Tenant) []config.Effective {
	row := config.Effective{Key: tenant.RulesKey, Help: "cache rules; klatch cache rules get prints them"}
	if found.Rules.Source != rules.NoSource {
		row.Value = found.Rules.Digest
		row.Source = found.Rules.Source.Describe()
	}
	return []config.Effective{row}
}

// cachePage is the data of the Cache page, which explains how a request is handled.
type cachePage struct {
	Tenant, URL, Method, Headers string
	Explanation                  *inspect.Explanation // nil without a URL
}

// cache explains a request for the URL in the query. Only a POST can supply headers, which may contain cookies, or
// cause a fetch, which another site must not be able to trigger.
func (p cachePages) cache(r page.Request) (any, error) {
	data := cachePage{Tenant: r.Selected, URL: r.Query.Get("url"), Method: http.MethodGet}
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
	if _, err := q.HTTP(r.Context()); err != nil {
		return nil, page.BadInput(err)
	}
	explanation, err := p.explain(r.Context(), inspect.CacheQuery{Tenant: r.Selected, Request: q})
	data.Explanation = &explanation
	return data, err
}

// purge purges the pages that the visitor describes.
func (p cachePages) purge(r page.Request) (page.Plan, error) {
	what := r.Query.Get("what")
	if what == "" {
		return page.Plan{}, errors.New("specify what to purge")
	}
	pages, text := purge.Selector{URLs: []string{what}}, "The page "
	switch r.Query.Get("by") {
	case "tag":
		pages, text = purge.Selector{Tags: []string{what}}, "All pages with the tag "
	case "prefix":
		pages, text = purge.Selector{Prefix: what}, "Everything below "
	}
	_, err := pages.Scopes()
	return page.Plan{
		Title:   fmt.Sprintf("Purge for the tenant %.64q?", r.TenantName()),
		Text:    text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:      "Purge",
		Subject: cmp.Or(r.Query.Get("by"), "url") + " " + redact.URL(what),
		Run: func() (string, error) {
			found, err := r.Tenant()
			if err != nil {
				return "", err
			}
			purged, err := r.Admin.Purge(r.Context(), found, pages, "")
			return r.Receipt(purged.Unconfirmed, err)
		},
	}, err
}
