package proxy

import (
	"cmp"
	"embed"
	"errors"
	"fmt"
	"net/url"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/http/authority"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
)

//go:embed pages
var templates embed.FS

// Pages implements module.PageProvider.
func (s *service) Pages() page.Set {
	inUse := func() bool { return s.proxy != nil }
	return page.Set{
		Templates: templates,
		Pages: []page.Page{
			{Path: "/cache", Title: "Cache", Need: admin.ManageData, Data: true, InUse: inUse, Load: showPurgeForm},
		},
		Actions: []page.Action{
			{Path: "/cache/purge", Need: admin.ManageData, Host: purgedHost, Prepare: planPurge},
		},
	}
}

// showPurgeForm returns the data of the Cache page, which is the selected tenant.
func showPurgeForm(r page.Request) (any, error) { return r.Selected, nil }

// purgedHost returns the normalized host of the URL to purge, or "" for a path or a tag.
func purgedHost(query url.Values) string {
	target, err := url.Parse(query.Get("what"))
	if err != nil || target.Scheme != "http" && target.Scheme != "https" {
		return ""
	}
	host, err := authority.Parse(target.Host)
	if err != nil {
		return ""
	}
	return host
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
