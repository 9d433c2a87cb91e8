package api

import (
	"errors"
	"fmt"
	"net/http"

	"go.uber.org/zap"

	"klatch/internal/http/problem"
	"klatch/store"
)

func (c Call) invalidateGoCache() error {
	query := c.URL.Query()
	if !query.Has("cache") {
		return problem.BadRequest("Query parameter cache is required. It is the name given to klatch.NewCache.")
	}
	name := query.Get("cache")
	c.Annotate(zap.String("subject", fmt.Sprintf("the Go cache %.64q", name)))
	unconfirmed, err := c.InvalidateGoCache(c.Context(), name)
	if errors.Is(err, store.ErrNotFound) {
		return problem.New(http.StatusNotFound, "entry-gone", "No such key or cache", "%v.", err)
	}
	if err != nil {
		return err
	}
	c.SetUnconfirmed(unconfirmed)
	return c.NoContent()
}
