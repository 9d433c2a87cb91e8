package console

import (
	"fmt"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// goCachesPage is the data of the Go caches page.
type goCachesPage struct {
	Caches  []admin.GoCacheSummary
	Missing []string // nodes that did not reply
}

func listGoCaches(r page.Request) (any, error) {
	caches, missing := r.Admin.GoCaches(r.Context())
	return goCachesPage{Caches: caches, Missing: missing}, nil
}

func invalidateGoCache(r page.Request) (page.Plan, error) {
	name := r.Query.Get("cache")
	return page.Plan{
		Title: fmt.Sprintf("Invalidate the whole cache %.64q?", name),
		Text:  "All nodes drop all of its entries, so the load on its source will rise until it has filled again.",
		Do:    "Invalidate",
		Run:   func() (string, error) { return r.Receipt(r.Admin.InvalidateGoCache(r.Context(), name)) },
	}, nil
}
