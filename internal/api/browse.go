package api

import (
	"cmp"
	"errors"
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

// browseRoutes returns the operations on Redis keys.
func browseRoutes() Routes {
	return Routes{
		"GET /v1/keys":         Listing(Call.listKeys, "prefix", "type", "database"),
		"GET /v1/keys/{id}":    OfTenant(access.Admin, Call.getKey, "reveal", "from", "limit"),
		"DELETE /v1/keys/{id}": OfTenant(access.Admin, Call.deleteKey),
	}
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

func (c Call) listKeys(paging pager.Paging) error {
	query := c.URL.Query()
	filter := browse.KeyFilter{Prefix: query.Get("prefix"), Type: query.Get("type"), Database: query.Get("database")}
	page, err := c.Browser.Keys(c.Context(), c.Values, filter, paging)
	if err != nil {
		return browseProblem(err)
	}
	return WritePage(c, "keys", page)
}

func (c Call) getKey() error {
	reveal, errReveal := Flag(c.URL.Query(), "reveal")
	limit, errLimit := c.Positive("limit", pager.MaxLimit)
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
		return browseProblem(err)
	}
	if reveal {
		c.Audit(zap.String("revealed", key.Label()))
	}
	return c.WriteJSON(http.StatusOK, key)
}

func (c Call) deleteKey() error {
	key, err := c.Browser.Key(c.Context(), c.Values, c.PathValue("id"), 0, 0)
	if err != nil {
		return browseProblem(err)
	}
	c.Annotate(zap.String("subject", key.Label()))
	if err := c.Browser.DeleteKey(c.Context(), c.Values, key.ID); err != nil {
		return browseProblem(err)
	}
	return c.NoContent()
}
