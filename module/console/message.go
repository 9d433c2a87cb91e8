package console

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"klatch/internal/admin"
	"klatch/internal/admin/page"
	"klatch/internal/record/pager"
	"klatch/internal/tenant"
	"klatch/store"
)

// message is a page with an error, or with the result of an action.
type message struct {
	Status      int
	Title, Text string
	Note        string    // a second paragraph
	At          time.Time // when the action ran; zero for an error
	Back        string    // the URL of a page that works
	Tenant      string    // for the navigation
}

// show responds to a GET with a message.
func (r request) show(m message) {
	r.visitor.tenant = m.Tenant
	r.write(m.Status, "message", frame{Title: m.Title, Data: m})
}

// tell responds to any request with a message.
func (r request) tell(m message) {
	if r.http.Method == http.MethodPost {
		r.conclude(r.newResultKey(), func() message { return m })
		return
	}
	r.show(m)
}

// fail responds with an error page.
func (r request) fail(status int, err error) { r.tell(r.failure(status, err)) }

// failure returns the message for an error.
func (r request) failure(status int, err error) message {
	m := message{Status: status, Title: "Not done", Text: admin.Sentence(fmt.Sprintf("%.1000s", err))}
	tab := section(r.http.URL.Path)
	switch _, unknown := r.console.host.Admin.Tenants.ByName(r.visitor.tenant); {
	case errors.Is(unknown, tenant.ErrNotFound):
		m.Status = http.StatusNotFound
		m.Title = "No such tenant"
		m.Text = fmt.Sprintf("There is no tenant %.64q.", r.visitor.tenant)
		r.visitor.tenant = "" // or all tabs would lead to this page
	case errors.Is(err, store.ErrAmbiguous):
		m.Title = "Possibly not done"
		m.Note = "The store has not confirmed the change. It is safe to try again."
	case r.http.URL.Path == tab && status >= http.StatusInternalServerError:
		m.Title = "Not available"
		tab = "/" // it names the cluster's problems
	}
	m.Back = r.visitor.inTenant(tab)
	m.Tenant = r.visitor.tenant
	return m
}

// statusOf returns the HTTP status for the error of a page or an action.
func statusOf(err error) int {
	switch {
	case errors.As(err, new(page.InputError)), errors.Is(err, pager.ErrInvalidPaging),
		errors.Is(err, store.ErrInvalid):
		return http.StatusBadRequest
	case errors.Is(err, store.ErrNotFound), errors.Is(err, tenant.ErrNotFound):
		return http.StatusNotFound
	}
	return http.StatusBadGateway
}

// showNotFound responds to a mistyped address.
func (r request) showNotFound() {
	r.identify() // for the navigation
	r.show(message{
		Status: http.StatusNotFound, Title: "No such page", Text: "The console has no page at this address.", Back: "/",
	})
}

// notFoundCatcher holds back a 404 response, so that the console can send a page instead.
type notFoundCatcher struct {
	http.ResponseWriter
	caught bool
}

// WriteHeader implements http.ResponseWriter.
func (w *notFoundCatcher) WriteHeader(status int) {
	w.caught = status == http.StatusNotFound
	if !w.caught {
		w.ResponseWriter.WriteHeader(status)
	}
}

// Write implements http.ResponseWriter.
func (w *notFoundCatcher) Write(p []byte) (int, error) {
	if w.caught {
		return len(p), nil
	}
	return w.ResponseWriter.Write(p)
}

// Unwrap supports [http.ResponseController].
func (w *notFoundCatcher) Unwrap() http.ResponseWriter { return w.ResponseWriter }
