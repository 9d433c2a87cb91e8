package console

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"time"

	"go.uber.org/zap"

	"klatch/internal/admin/page"
)

// serveAction asks the visitor to confirm the action, or performs it once they have.
//
// Each question has a ticket in its URL, which is good for one run. So a double click logs everyone out only once, and
// going back to the question shows its result.
func (r request) serveAction(a page.Action) {
	ticket := r.ticket()
	if r.http.Method == http.MethodPost {
		r.conclude(cmp.Or(ticket, r.newResultKey()), func() message { return r.perform(a) })
		return
	}
	switch result, ran := r.console.results.get(ticket); {
	case ran && result.Status == http.StatusOK:
		r.show(result)
	case ran || ticket == resultKey{}: // after a failure, the visitor may try again
		to, _ := r.newTicket()
		r.redirect(to)
	default:
		r.ask(a)
	}
}

// ask shows the confirmation prompt.
func (r request) ask(a page.Action) {
	p, err := a.Prepare(r.forPage(r.ctx))
	if err != nil {
		r.tell(r.refusal(a, http.StatusBadRequest, err))
		return
	}
	p.Back = cmp.Or(r.refill(a, r.visitor.tenant), p.Back, r.visitor.inTenant(section(a.Path)))
	r.write(http.StatusOK, "confirm", frame{Title: p.Title, Data: struct {
		page.Plan
		To string
	}{p, r.http.URL.RequestURI()}})
}

// perform runs and audits the action.
func (r request) perform(a page.Action) message {
	// The second click of a double click cancels the first request, whose result it then waits for.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), requestTimeout)
	defer cancel()
	p, err := a.Prepare(r.forPage(ctx))
	if err != nil {
		return r.refusal(a, http.StatusBadRequest, err)
	}
	note, err := p.Run()
	fields := []zap.Field{zap.String("action", r.withoutTicket())}
	if p.Subject != "" {
		fields = []zap.Field{
			zap.String("action", a.Path), zap.String("tenant", r.visitor.Tenant()), zap.String("subject", p.Subject),
		}
	}
	r.audit("console action", append(fields, zap.Error(err))...)
	if err != nil {
		return r.refusal(a, statusOf(err), err)
	}
	return message{
		Status: http.StatusOK, Title: "Done", Text: p.Done, Note: note, At: time.Now(),
		Back: cmp.Or(p.Back, r.visitor.inTenant(section(a.Path))), Tenant: r.visitor.tenant,
	}
}

// refusal returns the message for an action's error.
func (r request) refusal(a page.Action, status int, err error) message {
	m := r.failure(status, err)
	m.Back = cmp.Or(r.refill(a, m.Tenant), m.Back)
	return m
}

// refill returns the URL that refills the form that has sent the query, or "" if the action has no such form.
func (r request) refill(a page.Action, tenant string) string {
	if !a.Refills {
		return ""
	}
	query := maps.Clone(r.query)
	query.Del("ticket")
	query.Set("tenant", tenant)
	query.Set("from", a.Path)
	return section(a.Path) + "?" + query.Encode()
}
