package console

import (
	"net/url"

	"klatch/internal/record"
	"klatch/internal/server/browse"
)

// rankings is the data of the Top page.
type rankings struct {
	browse.Top
	Tenant string // empty for all
	More   bool   // the rankings have their full length
}

func (r request) rankings() (any, error) {
	if _, err := r.Tenants.ByName(r.tenant); err != nil {
		return nil, err
	}
	page, limit := rankings{Tenant: r.tenant, More: r.query.Get("more") != ""}, browse.DefaultTop
	if page.More {
		limit = record.MaxRanked
	}
	if page.Top = r.Browser.Top(r.ctx, r.tenant, limit); page.Scan.Pending {
		r.w.Header().Set("Refresh", "1")
	}
	return page, nil
}

// rankedLink returns the URL of an item's detail page, or "" if it has none.
func rankedLink(item browse.Ranked) string {
	page, ok := map[string]string{
		"session": "/sessions/detail?id=", "user": "/sessions?user=", "document": "/documents/detail?id=",
		"key": "/keys/detail?id=",
	}[item.Kind]
	if !ok || item.ID == "" {
		return ""
	}
	return page + url.QueryEscape(item.ID) + "&tenant=" + url.QueryEscape(item.Tenant)
}
