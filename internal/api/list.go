package api

import (
	"cmp"
	"math"
	"net/http"
	"strconv"
	"time"

	"klatch/internal/admin"
	"klatch/internal/http/problem"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/browse"
)

// listing returns an operation that pages through the selected tenant's data.
func listing(handle func(Call, pager.Paging) error, filters ...string) Operation {
	return feature(admin.ManageData, func(c Call) error {
		limit, err := c.positive("limit", pager.MaxLimit)
		if err != nil {
			return err
		}
		return handle(c, pager.Paging{Cursor: c.query.Get("cursor"), Limit: limit})
	}, append(filters, "limit", "cursor")...)
}

// writePage responds with a page whose items are in the field name.
func writePage[T any](c Call, name string, page pager.Page[T]) error {
	response := map[string]any{name: append([]T{}, page.Items...)} // never null
	if page.Next != "" {
		response["next"] = page.Next
	}
	return c.writeJSON(http.StatusOK, response)
}

// positive parses a query parameter that is an integer from 1 to most. It returns zero if the parameter is absent.
func (c Call) positive(name string, most int) (int, error) {
	text := c.query.Get(name)
	if text == "" {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		return 0, problem.BadRequest("Query parameter %s: use 1 to %d.", name, most)
	}
	return n, nil
}

// age parses a query parameter that is a finite duration. It returns zero if the parameter is absent.
func (c Call) age(name string) (time.Duration, error) {
	text := c.query.Get(name)
	if text == "" {
		return 0, nil
	}
	age, err := parseDuration(text)
	if err != nil || age <= 0 {
		return 0, problem.BadRequest("Query parameter %s: use a duration like 30m, or a number of seconds.", name)
	}
	return age, nil
}

func (c Call) listSessions(paging pager.Paging) error {
	minAge, errMinAge := c.age("minAge")
	maxAge, errMaxAge := c.age("maxAge")
	minBytes, errMinBytes := c.positive("minBytes", math.MaxInt32)
	if err := cmp.Or(errMinAge, errMaxAge, errMinBytes); err != nil {
		return err
	}
	if maxAge > 0 && minAge > maxAge {
		return problem.BadRequest("The minimum age %v exceeds the maximum age %v.", minAge, maxAge)
	}
	filter := browse.Filter{
		IDPrefix: c.query.Get("prefix"), User: c.query.Get("user"), MinAge: minAge, MaxAge: maxAge, MinBytes: minBytes,
	}
	page, err := admin.ListSessions(c.Context(), c.sessions, filter, paging)
	if err != nil {
		return err
	}
	return writePage(c, "sessions", page)
}

func listUsers(c Call, paging pager.Paging) error {
	page, err := admin.ListUsers(c.Context(), c.sessions, c.query.Get("prefix"), paging)
	if err != nil {
		return err
	}
	return writePage(c, "users", page)
}

func (c Call) listDocuments(paging pager.Paging) error {
	page, err := admin.ListDocuments(c.Context(), c.tenant, c.query.Get("prefix"), paging)
	if err != nil {
		return err
	}
	return writePage(c, "documents", page)
}

func listConflicts(c Call) error {
	return c.writeJSON(http.StatusOK, c.api.Service.Conflicts(c.Context(), c.tenant))
}
