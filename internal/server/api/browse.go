package api

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"

	"go.uber.org/zap"

	"klatch/internal/record"
	"klatch/internal/server/access"
	"klatch/internal/server/browse"
	"klatch/internal/web/problem"
	"klatch/store"
)

// browseRoutes returns the operations on Redis keys, cached pages and Go caches. Go caches belong to no tenant.
func browseRoutes() routes {
	pages := entries(func(c call) browse.Cache { return c.Browser.Pages(c.Space) })
	values := entries(func(c call) browse.Cache { return c.Browser.GoCache(c.URL.Query().Get("cache")) })
	all := routes{
		"GET /v1/keys":         listing(call.listKeys, "prefix", "type", "database"),
		"GET /v1/keys/{id}":    ofTenant(access.Admin, call.getKey, "reveal", "from", "limit"),
		"DELETE /v1/keys/{id}": ofTenant(access.Admin, call.deleteKey),

		"GET /v1/cache/pages":         listing(pages.list("pages"), "prefix"),
		"GET /v1/cache/pages/{id}":    ofTenant(access.Admin, pages.get, "reveal"),
		"DELETE /v1/cache/pages/{id}": ofTenant(access.Admin, pages.invalidate),

		"GET /v1/go-caches":                 listing(call.listGoCaches).ofNode(),
		"GET /v1/go-caches/entries":         listing(values.list("entries"), "cache", "prefix").ofNode(),
		"DELETE /v1/go-caches/entries":      ofNode(access.Admin, call.invalidateGoCache, "cache"),
		"GET /v1/go-caches/entries/{id}":    ofNode(access.Admin, values.get, "cache", "reveal"),
		"DELETE /v1/go-caches/entries/{id}": ofNode(access.Admin, values.invalidate, "cache"),
	}
	for pattern, op := range all {
		handle := op.handle
		op.handle = func(c call) error {
			if slices.Contains(op.parameters, "cache") && !c.URL.Query().Has("cache") {
				return problem.BadRequest("Query parameter cache is required. GET /v1/go-caches lists the names.")
			}
			return browseProblem(handle(c))
		}
		all[pattern] = op
	}
	return all
}

// ofNode makes an operation require its scope on all tenants.
func (op operation) ofNode() operation {
	op.subject = wholeNode
	return op
}

// browseProblem converts the errors of package browse that [problem.Of] does not know.
func browseProblem(err error) error {
	switch {
	case errors.Is(err, store.ErrNotFound):
		return problem.New(http.StatusNotFound, "entry-gone", "No such key or entry", "%v.", err)
	case errors.Is(err, browse.ErrIncomplete):
		return problem.New(http.StatusServiceUnavailable, "busy", "A node is busy", "%v.", err).Retry(1)
	case errors.Is(err, browse.ErrInvalidFilter), errors.Is(err, store.ErrInvalid):
		return problem.BadRequest("%v.", err)
	}
	return err
}

func same[T any](item T) T { return item }

func (c call) listKeys(paging record.Paging) error {
	query := c.URL.Query()
	filter := browse.KeyFilter{Prefix: query.Get("prefix"), Type: query.Get("type"), Database: query.Get("database")}
	page, err := c.Browser.Keys(c.Context(), c.Values, filter, paging)
	if err != nil {
		return err
	}
	return writePage(c, "keys", page, same)
}

func (c call) getKey() error {
	reveal, errReveal := flag(c.URL.Query(), "reveal")
	limit, errLimit := c.positive("limit", record.MaxLimit)
	from, errFrom := strconv.ParseUint(cmp.Or(c.URL.Query().Get("from"), "0"), 10, 31)
	if errFrom != nil {
		errFrom = problem.BadRequest("Query parameter from: use 0 to %d.", math.MaxInt32)
	}
	if err := cmp.Or(errReveal, errLimit, errFrom); err != nil {
		return err
	}
	if limit = cmp.Or(limit, record.DefaultLimit); !reveal {
		limit = 0
	}
	key, err := c.Browser.Key(c.Context(), c.Values, c.PathValue("id"), int(from), limit)
	if err != nil {
		return err
	}
	if reveal {
		c.audit(zap.String("revealed", key.Label()))
	}
	return c.writeJSON(http.StatusOK, key)
}

func (c call) deleteKey() error {
	key, err := c.Browser.Key(c.Context(), c.Values, c.PathValue("id"), 0, 0)
	if err != nil {
		return err
	}
	c.annotate(zap.String("subject", key.Label()))
	if err := c.Browser.DeleteKey(c.Context(), c.Values, key.ID); err != nil {
		return err
	}
	return c.noContent()
}

// entries has the handlers for the cache that it selects: a tenant's pages, or a Go cache.
type entries func(call) browse.Cache

func (of entries) list(field string) func(call, record.Paging) error {
	return func(c call, paging record.Paging) error {
		page, err := of(c).List(c.Context(), c.URL.Query().Get("prefix"), paging)
		if err != nil {
			return err
		}
		return writePage(c, field, page, same)
	}
}

func (of entries) get(c call) error {
	reveal, err := flag(c.URL.Query(), "reveal")
	if err != nil {
		return err
	}
	e, err := of(c).Get(c.Context(), c.PathValue("id"), reveal)
	if err != nil {
		return err
	}
	if reveal {
		c.audit(zap.String("revealed", of(c).Label(e)))
	}
	return c.writeJSON(http.StatusOK, e)
}

func (of entries) invalidate(c call) error {
	e, err := of(c).Get(c.Context(), c.PathValue("id"), false)
	if err != nil {
		return err
	}
	unconfirmed, err := of(c).Invalidate(c.Context(), e)
	return c.invalidated(of(c).Label(e), unconfirmed, err)
}

func (c call) invalidateGoCache() error {
	name := c.URL.Query().Get("cache")
	unconfirmed, err := c.Browser.InvalidateGoCache(c.Context(), name)
	return c.invalidated(fmt.Sprintf("the Go cache %.64q", name), unconfirmed, err)
}

// invalidated responds to an invalidation, and names its subject in the audit line.
func (c call) invalidated(label string, unconfirmed []string, err error) error {
	c.annotate(zap.String("subject", label))
	if err != nil {
		return err
	}
	c.setUnconfirmed(unconfirmed)
	return c.noContent()
}

// listGoCaches pages by name.
func (c call) listGoCaches(paging record.Paging) error {
	var page record.Page[browse.GoCacheSummary]
	page.Items, page.Missing = c.Browser.GoCaches(c.Context())
	page.Items = slices.DeleteFunc(page.Items, func(s browse.GoCacheSummary) bool { return s.Name < paging.Cursor })
	if limit := cmp.Or(paging.Limit, record.DefaultLimit); len(page.Items) > limit {
		page.Items, page.Next = page.Items[:limit], page.Items[limit].Name
	}
	return writePage(c, "caches", page, same)
}
