package redis

import (
	"cmp"
	"errors"
	"math"
	"net/http"
	"strconv"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/api"
	"klatch/internal/http/problem"
	"klatch/internal/record/pager"
	"klatch/module/redis/internal/browse"
	"klatch/store"
)

// Routes implements module.Router.
func (p *port) Routes() api.Routes {
	return api.Routes{
		"GET /v1/keys":         api.Listing(p.listKeys, "prefix", "type", "database"),
		"GET /v1/keys/{id}":    api.OfTenant(access.Admin, p.getKey, "reveal", "from", "limit"),
		"DELETE /v1/keys/{id}": api.OfTenant(access.Admin, p.deleteKey),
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

func (p *port) listKeys(c api.Call, paging pager.Paging) error {
	query := c.URL.Query()
	filter := browse.KeyFilter{Prefix: query.Get("prefix"), Type: query.Get("type"), Database: query.Get("database")}
	page, err := p.browser.Keys(c.Context(), p.keysOf(c.Tenant), filter, paging)
	if err != nil {
		return browseProblem(err)
	}
	return api.WritePage(c, "keys", page)
}

func (p *port) getKey(c api.Call) error {
	reveal, errReveal := api.Flag(c.URL.Query(), "reveal")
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
	key, err := p.browser.Key(c.Context(), p.keysOf(c.Tenant), c.PathValue("id"), int(from), limit)
	if err != nil {
		return browseProblem(err)
	}
	if reveal {
		c.Audit(zap.String("revealed", key.Label()))
	}
	return c.WriteJSON(http.StatusOK, key)
}

func (p *port) deleteKey(c api.Call) error {
	key, err := p.browser.Key(c.Context(), p.keysOf(c.Tenant), c.PathValue("id"), 0, 0)
	if err != nil {
		return browseProblem(err)
	}
	c.Annotate(zap.String("subject", key.Label()))
	if err := p.browser.DeleteKey(c.Context(), p.keysOf(c.Tenant), key.ID); err != nil {
		return browseProblem(err)
	}
	return c.NoContent()
}
