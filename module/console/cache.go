package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/appcache"
	"klatch/internal/node/agent"
	"klatch/internal/telemetry/redact"
)

// cachePage is the data of the Cache page.
type cachePage struct {
	Tenant      string     // as selected
	Form        url.Values // what a form has sent before an error or Cancel
	Rows        []cacheRow
	Unreachable []string
	PurgesPages bool       // there is an HTTP cache, and this node has the action that purges it
	Tagged      []string   // the Go caches that the visitor can purge by tag
	Choices     []cacheRow // the applications' caches that the visitor can purge
	Roles       string     // of the nodes that hold those caches
}

// Sent returns what the form for an action had in a field, or "".
func (c cachePage) Sent(action, field string) string {
	if c.Form.Get("from") != action {
		return ""
	}
	return c.Form.Get(field)
}

// cacheRow is one cache on the Cache page.
type cacheRow struct {
	admin.Cache
	Title, Note string
	Sized       bool   // Entries and Bytes are known
	Clear       string // the URL of the action, if there is one
	Choice      string // what a form sends for an application's cache, as a query
}

// Reads returns the number of hits and misses.
func (c cacheRow) Reads() uint64 { return c.Hits + c.Misses }

// HitRate returns the share of hits in percent.
func (c cacheRow) HitRate() float64 { return 100 * float64(c.Hits) / float64(c.Reads()) }

// showCaches lists the caches.
func (c *console) showCaches(r page.Request) (any, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return nil, err
	}
	caches := r.Admin.Caches(r.Context(), agent.CacheQuery{Tenant: tenant.Name, Space: tenant.Space})
	data := cachePage{Tenant: r.Selected, Form: r.Query, Unreachable: caches.Unreachable}
	allTenants := r.Caller.Allows(admin.ManageCaches.Scope, "")
	if !allTenants {
		caches = caches.ForOneTenant()
	}
	data.Roles = r.Admin.CacheRoles().Sentence()
	for _, cache := range caches.Items {
		switch cache.Kind {
		case agent.GoCache:
			data.Rows = append(data.Rows, goRow(cache))
			if cache.Tagged {
				data.Tagged = append(data.Tagged, cache.Name)
			}
		case agent.ApplicationCache:
			row := applicationRow(cache, tenant.Name)
			data.Rows = append(data.Rows, row)
			if row.Choice != "" {
				data.Choices = append(data.Choices, row)
			}
		case agent.HTTPCache:
			row := c.httpRow(cache, tenant.Name, allTenants)
			data.Rows = append(data.Rows, row)
			data.PurgesPages = row.Clear != ""
		case agent.RedisCache:
			data.Rows = append(data.Rows, c.redisRow(cache, tenant.Name))
		}
	}
	return data, nil
}

func goRow(cache admin.Cache) cacheRow {
	return cacheRow{
		Cache: cache, Title: cache.Name, Note: "Go cache", Sized: true,
		Clear: "/cache/go?name=" + url.QueryEscape(cache.Name),
	}
}

func applicationRow(cache admin.Cache, tenant string) cacheRow {
	if cache.Application == appcache.Other.Application {
		return cacheRow{Cache: cache, Title: "Further application caches", Note: "too many to list", Sized: true}
	}
	choice := url.Values{"tenant": {tenant}, "application": {cache.Application}, "name": {cache.Name}}.Encode()
	return cacheRow{
		Cache: cache, Title: cache.Name, Note: "of the application " + cache.Application, Sized: true,
		Clear: "/cache/application?" + url.Values{"tenant": {tenant}, "cache": {choice}}.Encode(), Choice: choice,
	}
}

func (c *console) httpRow(cache admin.Cache, tenant string, allTenants bool) cacheRow {
	row := cacheRow{Cache: cache, Title: "HTTP responses", Sized: allTenants}
	row.Clear = page.PurgePath + "?by=all&tenant=" + url.QueryEscape(tenant)
	if allTenants && c.hasTenants() {
		row.Note = "of all tenants"
		row.Clear = page.PurgeAllPath
	}
	if !slices.ContainsFunc(c.actions, func(a page.Action) bool { return a.Path == page.PurgePath }) {
		row.Clear = ""
	}
	return row
}

func (c *console) redisRow(cache admin.Cache, tenant string) cacheRow {
	row := cacheRow{Cache: cache, Title: "Redis keys", Note: "not measured yet", Sized: !cache.Measured.IsZero()}
	if row.Sized {
		row.Note = "measured " + age(time.Since(cache.Measured)) + " ago"
	}
	if c.hasTenants() {
		row.Note = "of " + tenant + ", " + row.Note
	}
	return row
}

// purgeGoCache invalidates the values of a Go cache that have a tag, or all of them.
func purgeGoCache(r page.Request) (page.Plan, error) {
	values := admin.GoSelector{Name: r.Query.Get("name"), Tags: tagsIn(r.Query), All: !r.Query.Has("tag")}
	cache := fmt.Sprintf("Go cache %.64q", values.Name)
	what, subject := describePurge(cache, values.Tags)
	return page.Plan{
		Title:   "Purge the " + cache + "?",
		Text:    what + " will be purged on all nodes, for all tenants. The next read loads them again.",
		Do:      "Purge",
		Done:    fmt.Sprintf("%s in the %s were purged, for all tenants.", what, cache),
		Subject: subject,
		Run: func() (string, error) {
			purged, err := r.Admin.PurgeGo(r.Context(), values)
			summary, err := r.Receipt(purged.Unconfirmed, err)
			if len(purged.Unconfirmed) > 0 {
				summary += " If the cache sets MaxStale, it can take that long instead."
			}
			return summary, err
		},
	}, r.Admin.CheckGoPurge(r.Context(), values)
}

// purgeApplicationCache is like purgeGoCache, for an application cache of the selected tenant.
func purgeApplicationCache(r page.Request) (page.Plan, error) {
	tenant, err := r.Tenant()
	if err != nil {
		return page.Plan{}, err
	}
	values := admin.ApplicationSelector{Tags: tagsIn(r.Query), All: !r.Query.Has("tag")}
	choice, err := url.ParseQuery(r.Query.Get("cache"))
	if err != nil {
		return page.Plan{}, err
	}
	values.Name = scopesIn(choice).Name
	cache := fmt.Sprintf("cache %.64q of the application %.64q", values.Cache, values.Application)
	what, subject := describePurge(cache, values.Tags)
	return page.Plan{
		Title:   "Purge the " + cache + "?",
		Text:    what + " will be purged in all of the application's processes. The next read loads them again.",
		Do:      "Purge",
		Done:    fmt.Sprintf("%s in the %s were purged, for the tenant %q.", what, cache, tenant.Name),
		Subject: subject,
		Run: func() (string, error) {
			purged, err := r.Admin.PurgeApplication(r.Context(), tenant, values)
			return r.Receipt(purged.Unconfirmed, err)
		},
	}, values.Check()
}

// tagsIn returns the tags that a form has sent. Commas separate them, but a tag may contain spaces.
func tagsIn(query url.Values) (tags []string) {
	for _, list := range query["tag"] {
		tags = append(tags, strings.Split(strings.Trim(list, ", "), ",")...)
	}
	return tags
}

// describePurge names the values with any of the tags, or all values, for the visitor and for the audit log.
func describePurge(cache string, tags []string) (what, subject string) {
	if len(tags) == 0 {
		return "All values", cache
	}
	quoted, redacted := make([]string, len(tags)), make([]string, len(tags))
	for i, tag := range tags {
		quoted[i] = fmt.Sprintf("%.200q", strings.TrimSpace(tag))
		redacted[i] = redact.Name(strings.TrimSpace(tag))
	}
	return "All values with the tag " + strings.Join(quoted, " or "), cache + ", tag " + strings.Join(redacted, " or ")
}
