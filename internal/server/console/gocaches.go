package console

import (
	"fmt"

	"klatch/internal/server/browse"
)

// goCachesPage is the data of the Go caches page.
type goCachesPage struct {
	Caches  []browse.GoCacheSummary
	Missing []string // nodes that did not reply
}

func (r request) goCaches() (any, error) {
	caches, missing := r.Browser.GoCaches(r.ctx)
	return goCachesPage{Caches: caches, Missing: missing}, nil
}

func (r request) invalidateGoCache() (plan, error) {
	name := r.query.Get("cache")
	return plan{
		Title: fmt.Sprintf("Invalidate the whole cache %.64q?", name),
		Text:  "All nodes drop all of its entries, so the load on its source will rise until it has filled again.",
		Do:    "Invalidate",
		run:   func() (string, error) { return r.receipt(r.Browser.InvalidateGoCache(r.ctx, name)) },
	}, nil
}
