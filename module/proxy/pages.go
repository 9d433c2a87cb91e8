package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
)

// Pages implements module.PageProvider.
func (*service) Pages() page.Set {
	return page.Set{Actions: []page.Action{
		{Path: page.PurgePath, Need: admin.ManageData, Host: purgedHost, Prepare: planPurge},
		{Path: page.PurgeAllPath, Need: admin.ManageCaches, Prepare: planPurgeAll},
	}}
}

// toPurge returns the URL, path or tag that the visitor has entered.
func toPurge(query url.Values) string { return strings.TrimSpace(query.Get("what")) }

// purgedHost returns the normalized host of the URL to purge, or "" for a path or a tag.
func purgedHost(query url.Values) string { return admin.HostOf(toPurge(query)) }

// planPurge prepares to purge the pages that the visitor describes.
func planPurge(r page.Request) (page.Plan, error) {
	what := toPurge(r.Query)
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
	tenant, err := r.Tenant()
	if err != nil {
		return page.Plan{}, err
	}
	_, err = pages.Trimmed().Scopes()
	err = cmp.Or(pages.CheckTyped(), err)
	return page.Plan{
		Title:   fmt.Sprintf("Purge for the tenant %q?", tenant.Name),
		Text:    text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:      "Purge",
		Done:    fmt.Sprintf("Purged for the tenant %q: %s%s", tenant.Name, strings.ToLower(text), redact.URL(what)),
		Subject: by + " " + redact.URL(what),
		Run: func() (string, error) {
			purged, err := r.Admin.Purge(r.Context(), tenant, pages, "")
			return r.Receipt(purged.Unconfirmed, err)
		},
	}, err
}

// planPurgeAll prepares to purge all pages of all tenants.
func planPurgeAll(r page.Request) (page.Plan, error) {
	return page.Plan{
		Title: "Purge for all tenants?",
		Text:  "All pages of all tenants will be purged on all nodes. The next requests go to the origins.",
		Do:    "Purge",
		Done:  "Purged for all tenants: all pages",
		Run:   func() (string, error) { return r.Receipt(r.Admin.PurgeAllTenants(r.Context())) },
	}, nil
}
