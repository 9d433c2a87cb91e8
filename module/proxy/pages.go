package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
)

// Pages implements module.PageProvider.
func (*service) Pages() page.Set {
	return page.Set{Actions: []page.Action{
		{Path: page.PurgePath, Need: admin.ManageData, Host: purgedHost, Prepare: planPurge},
	}}
}

// purgedHost returns the normalized host of the URL to purge, or "" for a path or a tag.
func purgedHost(query url.Values) string { return admin.HostOf(query.Get("what")) }

// planPurge prepares to purge the pages that the visitor describes.
func planPurge(r page.Request) (page.Plan, error) {
	what := r.Query.Get("what")
	by := cmp.Or(r.Query.Get("by"), "url")
	if (what == "") != (by == "all") {
		return page.Plan{}, errors.New("specify what to purge")
	}
	var pages purge.Selector
	var text string
	switch by {
	case "url":
		pages, text = purge.Selector{URLs: []string{what}}, "The page "
	case "tag":
		pages, text = purge.Selector{Tags: []string{what}}, "All pages with the tag "
	case "prefix":
		pages, text = purge.Selector{Prefix: what}, "Everything below "
	case "all":
		pages, text = purge.Selector{All: true}, "All pages"
	default:
		return page.Plan{}, fmt.Errorf("cannot purge by %.40q: use url, prefix, tag or all", by)
	}
	_, err := pages.Scopes()
	return page.Plan{
		Title:   fmt.Sprintf("Purge for the tenant %.64q?", r.TenantName()),
		Text:    text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:      "Purge",
		Subject: by + " " + redact.URL(what),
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
