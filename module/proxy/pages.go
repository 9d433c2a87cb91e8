package proxy

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
	"klatch/module/proxy/internal/inspect"
	"klatch/module/proxy/internal/rules"
)

//go:embed pages
var templates embed.FS

// Pages implements module.PageProvider.
func (s *service) Pages() page.Set {
	return page.Set{
		Templates: templates,
		Pages: []page.Page{{
			Path: "/cache", Title: "Cache", Need: admin.ViewTenant, Host: hostIn("url"), Form: true, Data: true,
			Load: s.loadCachePage,
		}},
		Actions: []page.Action{
			{Path: "/cache/purge", Need: admin.ManageData, Host: hostIn("what"), Prepare: planPurge},
		},

		TenantSettings: s.rulesSetting,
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
func (s *service) rulesSetting(found *node.Tenant) []config.Effective {
	row := config.Effective{Key: rulesKey, Help: "cache rules; klatch cache rules get prints them"}
	if summary := s.sites.Of(found).summary; summary.Source != rules.NoSource {
		row.Value = summary.Digest
		row.Source = summary.Source.Describe()
	}
	return []config.Effective{row}
}

// cachePage is the data of the Cache page, which explains how a request is handled.
type cachePage struct {
	Tenant, URL, Method, Headers string
	Explanation                  *inspect.Explanation // nil without a URL
}

// loadCachePage explains a request for the URL in the query. Only a POST can supply headers, which may contain cookies,
// or cause a fetch, which another site must not be able to trigger.
func (s *service) loadCachePage(r page.Request) (any, error) {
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
	explanation, err := s.explain(r.Context(), inspect.CacheQuery{Tenant: r.Selected, Request: q})
	data.Explanation = &explanation
	return data, err
}

// planPurge prepares to purge the pages that the visitor describes.
func planPurge(r page.Request) (page.Plan, error) {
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
