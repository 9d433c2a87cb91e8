package api

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/http/problem"
	"klatch/internal/record/pager"
	"klatch/internal/server/browse"
	"klatch/store"
)

// browseRoutes returns the operations on Redis keys and Go caches. Go caches belong to no tenant.
func browseRoutes() routes {
	all := routes{
		"GET /v1/keys":         listing(call.listKeys, "prefix", "type", "database"),
		"GET /v1/keys/{id}":    ofTenant(access.Admin, call.getKey, "reveal", "from", "limit"),
		"DELETE /v1/keys/{id}": ofTenant(access.Admin, call.deleteKey),

		"DELETE /v1/go-caches/entries": ofNode(access.Admin, call.invalidateGoCache, "cache"),
	}
	for pattern, op := range all {
		handle := op.handle
		op.handle = func(c call) error { return browseProblem(handle(c)) }
		all[pattern] = op
	}
	return all
}

// browseProblem converts the errors of package browse that [problem.Of] does not know.
func browseProblem(err error) error {
	switch {
	case errors.Is(err, store.ErrNotFound):
		return problem.New(http.StatusNotFound, "entry-gone", "No such key or cache", "%v.", err)
	case errors.Is(err, browse.ErrInvalidFilter), errors.Is(err, store.ErrInvalid):
		return problem.BadRequest("%v.", err)
	}
	return err
}

func same[T any](item T) T { return item }

func (c call) listKeys(paging pager.Paging) error {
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
	limit, errLimit := c.positive("limit", pager.MaxLimit)
	from, errFrom := strconv.ParseUint(cmp.Or(c.URL.Query().Get("from"), "0"), 10, 31)
	if errFrom != nil {
		errFrom = problem.BadRequest("Query parameter from: use 0 to %d.", math.MaxInt32)
	}
	if err := cmp.Or(errReveal, errLimit, errFrom); err != nil {
		return err
	}
	limit = cmp.Or(limit, pager.DefaultLimit)
	if !reveal {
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

func (c call) invalidateGoCache() error {
	query := c.URL.Query()
	if !query.Has("cache") {
		return problem.BadRequest("Query parameter cache is required. It is the name given to klatch.NewCache.")
	}
	name := query.Get("cache")
	c.annotate(zap.String("subject", fmt.Sprintf("the Go cache %.64q", name)))
	unconfirmed, err := c.Browser.InvalidateGoCache(c.Context(), name)
	if err != nil {
		return err
	}
	c.setUnconfirmed(unconfirmed)
	return c.noContent()
}
