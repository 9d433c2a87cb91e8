package console

import (
	"cmp"
	"net/http"

	"go.uber.org/zap"

	"klatch/internal/admin/page"
)

// serveAction asks the visitor to confirm the action, or performs it once they have.
func (r request) serveAction(a page.Action) {
	p, err := a.Prepare(r.forPage(r.ctx))
	if err != nil {
		r.fail(http.StatusBadRequest, err)
		return
	}
	back := cmp.Or(p.Back, r.visitor.inTenant(section(a.Path)))
	if r.http.Method != http.MethodPost {
		r.write(http.StatusOK, "confirm", frame{Title: p.Title, Data: struct {
			page.Plan
			To, Back string
		}{p, r.http.URL.RequestURI(), back}})
		return
	}
	note, err := p.Run()
	fields := []zap.Field{zap.String("action", r.http.URL.RequestURI())}
	if p.Subject != "" {
		fields = []zap.Field{
			zap.String("action", a.Path), zap.String("tenant", r.visitor.Tenant()), zap.String("subject", p.Subject),
		}
	}
	r.audit("console action", append(fields, zap.Error(err))...)
	switch {
	case err != nil:
		r.fail(statusOf(err), err)
	case note != "":
		r.write(http.StatusOK, "message", frame{Title: "Done", Path: back, Data: note})
	default:
		r.redirect(back)
	}
}
