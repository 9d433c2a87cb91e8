package api

import (
	"net/http"
	"net/url"
	"strings"

	"golang.org/x/sync/errgroup"

	"klatch/internal/http/problem"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
)

// applicationHeader names the application whose sessions and users a call means. Without it, a call means all.
const applicationHeader = "Klatch-Application"

// application returns the application that the request names, or zero.
func (c Call) application() (rules.Application, error) {
	values := c.Request.Header[applicationHeader]
	if values == nil {
		return rules.Application{}, nil
	}
	escaped, withUnnamed := strings.CutSuffix(values[0], ";unnamed")
	name, _ := url.PathUnescape(escaped) // empty if it is malformed
	application, err := rules.NewApplication(name)
	if err != nil || len(values) > 1 || strings.Contains(escaped, ";") {
		return rules.Application{}, problem.BadRequest(
			"Header %s: send one name of 1 to 256 bytes of UTF-8, percent-encoded.", applicationHeader)
	}
	if withUnnamed {
		application = application.WithUnnamed()
	}
	return application, nil
}

// clearApplication ends one page of an application's sessions. The path names the application, so that a missing header
// cannot end those of all applications. A session that begins or is rotated meanwhile may remain.
func (c Call) clearApplication() error {
	application, err := rules.NewApplication(c.Request.PathValue("name"))
	if err != nil {
		return err
	}
	ctx, db := c.Context(), c.sessions.For(application)
	paging := pager.Paging{Cursor: c.query.Get("cursor"), Limit: 4 * table.BulkWorkers}
	page, err := browse.Of(db.Scope).Page(ctx, browse.Filter{}, paging)
	if err != nil {
		return err
	}
	var deletes errgroup.Group
	deletes.SetLimit(table.BulkWorkers)
	for _, s := range page.Items {
		deletes.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			_, err := db.Delete(ctx, s.ID)
			return err
		})
	}
	if err := deletes.Wait(); err != nil {
		return err
	}
	return c.writeJSON(http.StatusOK, struct {
		Next string `json:"next,omitempty"`
	}{page.Next})
}
