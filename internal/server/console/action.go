package console

import (
	"context"
	"net/http"
	"time"

	"go.uber.org/zap"
)

// actionTimeout is the timeout for an action or a page load.
const actionTimeout = 10 * time.Second

// confirm renders an action's confirmation page.
func (c *Console) confirm(w http.ResponseWriter, r *http.Request, v visitor, a action) {
	q, err := a.confirm(c, r.URL.Query())
	if err != nil {
		c.fail(w, v, http.StatusBadRequest, err)
		return
	}
	c.write(w, http.StatusOK, "confirm", c.frame(v, q.Title, struct {
		question
		To, Back string
	}{q, r.URL.RequestURI(), a.back}))
}

// do performs an action that the visitor has confirmed.
func (c *Console) do(w http.ResponseWriter, r *http.Request, v visitor, a action) {
	query := r.URL.Query()
	if _, err := a.confirm(c, query); err != nil {
		c.fail(w, v, http.StatusBadRequest, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	note, err := a.do(c, ctx, query)
	c.audit("console action", zap.String("token", v.Name()), zap.String("address", r.RemoteAddr),
		zap.String("action", r.URL.RequestURI()), zap.Error(err))
	if err != nil {
		c.fail(w, v, http.StatusBadGateway, err)
		return
	}
	if note != "" {
		f := c.frame(v, "Done", note)
		f.Path = a.back
		c.write(w, http.StatusOK, "message", f)
		return
	}
	http.Redirect(w, r, a.back, http.StatusSeeOther)
}
