package problem

import (
	"errors"
	"net/http"

	"klatch/internal/tenant"
)

// OfTenant maps an error from package tenant to a Problem.
func OfTenant(err error) Problem {
	var condition *tenant.ConditionError
	var taken *tenant.HostTakenError
	switch {
	case errors.As(err, &condition):
		p := Problem{
			Name: "precondition-failed", Status: http.StatusPreconditionFailed, Title: "The tenant has changed",
			Current: condition.Current,
			Detail: "The tenant's version does not match If-Match. No changes were made. " +
				"Read the tenant and try again with its ETag.",
		}
		switch {
		case condition.Taken:
			p.Detail = "A tenant with this name already exists. No changes were made. " +
				"Change it with klatch tenant set, or with PUT without If-None-Match."
		case condition.Current == 0:
			p.Detail = "If-Match was sent, but no tenant has this name. " +
				"No changes were made. Create it with If-None-Match: *."
		}
		return p
	case errors.As(err, &taken):
		return New(http.StatusConflict, "host-taken", "Another tenant has the host",
			"%s belongs to %s. No changes were made. "+
				"Remove the host from that tenant first, or change both tenants with one PUT /v1/tenants.",
			taken.Host, taken.Owner)
	case errors.Is(err, tenant.ErrInvalid):
		return BadRequest("%v. No changes were made.", err)
	case errors.Is(err, tenant.ErrNotFound):
		return New(http.StatusNotFound, "tenant-gone", "No such tenant",
			"The tenant was deleted or never existed. klatch tenant list and GET /v1/tenants show all tenants.")
	case errors.Is(err, tenant.ErrUnknownHost):
		return New(http.StatusMisdirectedRequest, "unknown-host", "No tenant has this host",
			"The request's host is not assigned to any tenant. "+
				"Add it to a tenant with klatch tenant set, or to --host of the nodes.")
	}
	return Of(err)
}

// limited holds pre-encoded 429 bodies. Rejections must be cheap so that a tenant over its limit does not slow down the
// others.
var limited = map[error][]byte{
	tenant.RateExceeded: []byte(`{"type":"urn:klatch:error:too-many-requests",` +
		`"title":"Too many requests","status":429,` +
		`"detail":"This tenant has exceeded its rate limit. The request was not processed. ` +
		`Try again later, or raise limits.rate."}` + "\n"),
	tenant.ConcurrentExceeded: []byte(`{"type":"urn:klatch:error:too-many-requests",` +
		`"title":"Too many requests","status":429,` +
		`"detail":"This tenant has too many requests in flight. The request was not processed. ` +
		`Try again later, or raise limits.concurrent."}` + "\n"),
}

// Limited writes the response for a request that a tenant.Limiter rejected with err.
func Limited(w http.ResponseWriter, r *http.Request, err error) {
	if wantsPage(r) {
		Problem{Status: http.StatusTooManyRequests, RetryAfter: 1}.WriteToVisitor(w, r)
		return
	}
	header := w.Header()
	header.Set("Retry-After", "1")
	header.Set("Content-Type", ContentType)
	header.Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusTooManyRequests)
	_, _ = w.Write(limited[err]) // fails only if the client is gone
}
