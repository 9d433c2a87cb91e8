package console

import (
	"cmp"
	"net/http"

	"go.uber.org/zap"
)

// action is an operation that a visitor can perform. GET on its path shows a confirmation prompt, and POST executes it.
type action struct {
	path string
	back string // page to return to afterward
	need permission
	// prepare validates the query and describes what will happen. It changes nothing.
	prepare func(request) (plan, error)
}

// plan is a validated action with its confirmation prompt.
type plan struct {
	Title string // for example, "Drain n2?"
	Text  string // what will happen
	Do    string // button label
	// subject, if set, replaces the query in the audit log, because that is opaque or may contain a secret.
	subject string
	back    string // if set, replaces the URL of the action's page
	// run executes the action and returns an optional message for the visitor.
	run func() (note string, err error)
}

// serve asks the visitor to confirm the action, or performs it once they have.
func (a action) serve(r request) {
	p, err := a.prepare(r)
	if err != nil {
		r.fail(http.StatusBadRequest, err)
		return
	}
	back := cmp.Or(p.back, r.inTenant(a.back))
	if r.Method != http.MethodPost {
		r.write(http.StatusOK, "confirm", frame{Title: p.Title, Data: struct {
			plan
			To, Back string
		}{p, r.URL.RequestURI(), back}})
		return
	}
	note, err := p.run()
	fields := []zap.Field{zap.String("action", r.URL.RequestURI())}
	if p.subject != "" {
		fields = []zap.Field{
			zap.String("action", a.path), zap.String("tenant", r.Tenant()), zap.String("subject", p.subject),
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
