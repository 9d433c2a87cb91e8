package proxy

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/purge"
	"klatch/internal/telemetry/redact"
	"klatch/proto"
)

// Pages implements module.PageProvider.
func (*service) Pages() page.Set {
	return page.Set{Actions: []page.Action{
		{Path: page.PurgePath, Need: admin.ManageData, Refills: true, Prepare: planPurge},
		{Path: page.PurgeAllPath, Need: admin.ManageCaches, Prepare: planPurgeAll},
	}}
}

// planPurge prepares to purge the pages that the visitor describes.
func planPurge(r page.Request) (page.Plan, error) {
	what := strings.TrimSpace(r.Query.Get("what"))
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
	err = cmp.Or(pages.CheckTyped(), err, checkHost(r, tenant.Name, admin.HostOf(what)))
	return page.Plan{
		Title:   fmt.Sprintf("Purge for the tenant %q?", tenant.Name),
		Text:    text + what + " will be purged on all nodes. The next request goes to the origin.",
		Do:      "Purge",
		Done:    fmt.Sprintf("Purged for the tenant %q: %s%s", tenant.Name, strings.ToLower(text), what),
		Subject: by + " " + redact.URL(what),
		Run: func() (string, error) {
			purged, err := r.Admin.Purge(r.Context(), tenant, pages, "")
			return r.Receipt(purged.Unconfirmed, err)
		},
	}, err
}

// checkHost refuses to purge the URL of another tenant, whose page would stay cached. The host may be empty, or one
// that no tenant claims, such as that of a CDN.
func checkHost(r page.Request, tenant, host string) error {
	owner, err := r.Admin.Tenants.ByHost(host)
	if host == "" || err != nil || owner.Name == tenant || owner.Name == proto.DefaultTenant {
		return nil
	}
	if !r.Caller.Allows(admin.ManageData.Scope, owner.Name) {
		return fmt.Errorf("the host %s belongs to another tenant", host)
	}
	return fmt.Errorf("the host %s belongs to the tenant %q, not to %q: enter that tenant", host, owner.Name, tenant)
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
