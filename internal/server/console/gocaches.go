package console

import (
	"cmp"
	"fmt"
	"net/url"

	"go.uber.org/zap"

	"klatch/internal/membership/inspect"
	"klatch/internal/server/browse"
	"klatch/internal/sys/redact"
)

// entryRow is a row in a list of cached pages, or of a Go cache's entries.
type entryRow struct {
	browse.Entry
	Link string // of its detail page
}

// listEntries fills l with the entries of c. owner is the query that selects c on the detail page.
func (r request) listEntries(l *listing, c browse.Cache, owner url.Values) error {
	page, err := c.List(r.ctx, r.query.Get("prefix"), l.Paging)
	var rows []entryRow
	for _, e := range page.Items {
		owner.Set("id", e.ID)
		rows = append(rows, entryRow{e, r.URL.Path + "/detail?" + owner.Encode()})
	}
	l.Rows, l.Next, l.Missing, l.Partial = rows, page.Next, page.Missing, page.Partial
	return err
}

// entryDetails is the data of the detail page of a cached page, or of a Go cache's entry.
type entryDetails struct {
	browse.Entry
	Cache       string // empty for a page
	Shown       *values
	Explanation *inspect.Explanation // nil for a Go cache
}

// readEntry reads the entry of c that the query names.
func (r request) readEntry(c browse.Cache, title string) (d entryDetails, err error) {
	if d.Entry, err = c.Get(r.ctx, r.query.Get("id"), false); err != nil {
		return d, err
	}
	d.Shown, err = r.reveal(title, zap.String("entry", c.Label(d.Entry)), func() ([]value, error) {
		e, err := c.Get(r.ctx, d.ID, true)
		return revealed(e.Values), err
	})
	return d, err
}

// invalidateEntry plans the invalidation of the entry of c that the query names.
func (r request) invalidateEntry(c browse.Cache, verb, consequence string) (plan, error) {
	e, err := c.Get(r.ctx, r.query.Get("id"), false)
	return plan{
		Title: fmt.Sprintf("%s %s?", verb, e.Name), Text: consequence, Do: verb, subject: c.Label(e),
		run: func() (string, error) { return r.receipt(c.Invalidate(r.ctx, e)) },
	}, err
}

// goCachesPage lists all Go caches, and the entries of one.
type goCachesPage struct {
	Caches  []browse.GoCacheSummary
	Missing []string
	Cache   string   // the selected one; by default the first
	Entries *listing // nil if there are no caches
}

func (r request) goCaches() (_ any, err error) {
	var data goCachesPage
	if data.Caches, data.Missing = r.Browser.GoCaches(r.ctx); data.Caches == nil {
		return data, nil
	}
	data.Cache = cmp.Or(r.query.Get("cache"), data.Caches[0].Name)
	r.query.Set("cache", data.Cache)
	data.Entries, err = r.maskedList("entries", redact.Name,
		filter{Name: "cache", Label: "Cache", Short: true}, filter{Name: "prefix", Label: "Key or prefix"})
	if err != nil {
		return nil, err
	}
	data.Entries.Tenant = "" // Go caches belong to none
	data.Entries.query.Del("tenant")
	return data, r.listEntries(data.Entries, r.Browser.GoCache(data.Cache), url.Values{"cache": {data.Cache}})
}

func (r request) goCacheEntry() (any, error) {
	d, err := r.readEntry(r.Browser.GoCache(r.query.Get("cache")), "Value")
	d.Cache = r.query.Get("cache")
	return d, err
}

func (r request) invalidateGoCache() (plan, error) {
	name := r.query.Get("cache")
	if r.query.Has("id") {
		return r.invalidateEntry(r.Browser.GoCache(name), "Invalidate",
			"All nodes drop this entry. The next read loads it again.")
	}
	return plan{
		Title: fmt.Sprintf("Invalidate the whole cache %.64q?", name),
		Text:  "All nodes drop all of its entries, so the load on its source will rise until it has filled again.",
		Do:    "Invalidate",
		run:   func() (string, error) { return r.receipt(r.Browser.InvalidateGoCache(r.ctx, name)) },
	}, nil
}
