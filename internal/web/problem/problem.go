// Package problem writes HTTP error responses as problem documents (RFC 9457). Each has a stable type,
// urn:klatch:error:NAME, and a detail that suggests what to do next.
package problem

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"klatch/internal/session"
	"klatch/proto"
	"klatch/store"
)

// Problem is an RFC 9457 problem document.
type Problem struct {
	Name     string // the last part of the type: urn:klatch:error:NAME
	Status   int
	Title    string        // generic summary of the problem type
	Detail   string        // specific explanation and suggested remedy
	Current  proto.Version // stored version, if a precondition failed
	Document string        // ID of the document whose precondition failed
	// RetryAfter is the Retry-After header value in seconds. Zero omits the header.
	RetryAfter int
}

// ContentType is the media type of problem documents.
const ContentType = "application/problem+json"

// Write sends p as the response.
func (p Problem) Write(w http.ResponseWriter) {
	body := map[string]any{
		"type":   "urn:klatch:error:" + p.Name,
		"title":  p.Title,
		"status": p.Status,
		"detail": p.Detail,
	}
	if p.Current != 0 {
		body["currentVersion"] = p.Current.String()
	}
	if p.Document != "" {
		body["document"] = p.Document
	}
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(p.RetryAfter))
	}
	w.Header().Set("Content-Type", ContentType)
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(body) // fails only if the client is gone
}

// BadRequest describes a malformed request.
func BadRequest(format string, args ...any) Problem {
	return Problem{
		Name: "bad-request", Status: http.StatusBadRequest, Title: "The request is malformed",
		Detail: fmt.Sprintf(format, args...),
	}
}

// BodyTooLarge describes a request body that exceeds limit.
func BodyTooLarge(limit int) Problem {
	return Problem{
		Name: "too-large", Status: http.StatusRequestEntityTooLarge, Title: "Too large",
		Detail: fmt.Sprintf("The body is over %d bytes. No changes were made. "+
			"Send less, or raise session.max-bytes.", limit),
	}
}

// BodyTooSlow describes a body that did not arrive in time.
func BodyTooSlow(limit time.Duration) Problem {
	return Problem{
		Name: "request-timeout", Status: http.StatusRequestTimeout, Title: "The request took too long",
		Detail: fmt.Sprintf("The body did not arrive within %s. No changes were made. Send it again.", limit),
	}
}

// MalformedQuery describes a malformed query string.
func MalformedQuery(err error) Problem {
	return BadRequest("The query string is malformed: %v. Encode it as application/x-www-form-urlencoded.", err)
}

// NotFound describes an unknown path.
func NotFound(path string) Problem {
	return Problem{
		Name: "not-found", Status: http.StatusNotFound, Title: "No such resource",
		Detail: fmt.Sprintf("There is no resource at %.100q. docs/openapi.yaml lists all resources.", path),
	}
}

// MethodNotAllowed describes a method that the resource does not support. allowed lists the supported methods.
func MethodNotAllowed(method, allowed string) Problem {
	return Problem{
		Name: "method-not-allowed", Status: http.StatusMethodNotAllowed, Title: "Method not allowed",
		Detail: fmt.Sprintf("This resource does not support the method %.20q. Use %s.", method, allowed),
	}
}

// NoEvents describes a failure to start an event stream.
func NoEvents(err error) Problem {
	return Problem{
		Name: "no-events", Status: http.StatusServiceUnavailable, Title: "This node cannot stream events now",
		RetryAfter: 1,
		Detail: fmt.Sprintf("Cause: %v. Reconnect through the load balancer, "+
			"and send your last id as Last-Event-ID.", err),
	}
}

// CrossOrigin describes a rejected cross-origin browser request.
func CrossOrigin() Problem {
	return Problem{
		Name: "cross-origin", Status: http.StatusForbidden, Title: "Cross-origin request refused",
		Detail: "The request came from a page on another site. Call the API from a server.",
	}
}

// Unauthorized describes an unauthenticated request.
func Unauthorized(detail string) Problem {
	return Problem{
		Name: "unauthorized", Status: http.StatusUnauthorized, Title: "The caller is unknown", Detail: detail,
	}
}

// Forbidden describes a token that lacks the required scope. An empty tenant means that the scope is required for all
// tenants.
func Forbidden(token, scope, tenant string) Problem {
	needed := scope + " for all tenants"
	if tenant != "" {
		needed = scope + " or " + scope + ":" + tenant
	}
	return Problem{
		Name: "forbidden", Status: http.StatusForbidden, Title: "The token does not allow this",
		Detail: fmt.Sprintf("Token %s lacks the scope %s. "+
			"Use another token, or add the scope to its line in the node's token file (api-tokens).", token, needed),
	}
}

// KeyReused describes an Idempotency-Key reused for a different request.
func KeyReused() Problem {
	return Problem{
		Name: "idempotency-key-reused", Status: http.StatusUnprocessableEntity,
		Title: "The Idempotency-Key is already used",
		Detail: "Another request with this Idempotency-Key was applied, " +
			"and its query, Content-Type or body was different. No changes were made. " +
			"Send it with a new key.",
	}
}

// StillRunning describes a retry whose original request, with the same Idempotency-Key, is still in flight.
func StillRunning() Problem {
	return Problem{
		Name: "request-running", Status: http.StatusConflict, RetryAfter: 1,
		Title:  "The first request with this Idempotency-Key is still running",
		Detail: "No changes were made. Send it again to get the original response.",
	}
}

// NotRepeatable describes an Idempotency-Key on a request that does not support one.
func NotRepeatable() Problem {
	return BadRequest("This request does not support Idempotency-Key: its response contains a secret or a lock, " +
		"which klatch does not store, or it manages tenants or the cluster. " +
		"No changes were made. Send it without the header.")
}

// Of maps an error from package session or store to a Problem.
func Of(err error) Problem {
	p := Problem{Status: session.Status(err)}
	var conflict *session.ConflictError
	var refused *store.RefusedError
	switch {
	case errors.As(err, &conflict):
		p.Current = conflict.Current
		p.Title = "The session has changed"
		if conflict.Precondition {
			p.Name = "precondition-failed"
			p.Detail = "The session's version does not match If-Match. No changes were made. " +
				"Read the session and try again with its ETag."
		} else {
			p.Name = "conflict"
			p.Detail = fmt.Sprintf("Another request changed attribute %.64q. "+
				"No changes were made. Read the session and try again.", conflict.Attribute)
		}
	case errors.Is(err, session.ErrCorrupt):
		p.Name, p.Title = "session-corrupt", "The stored session is corrupt"
		p.Detail = "The session's record cannot be decoded. Other sessions are not affected. " +
			"Delete the session and create a new one."
	case errors.Is(err, session.ErrReplaced):
		p.Name, p.Title = "session-replaced", "The session has a new cookie"
		p.Detail = "Another request, such as a login, has just replaced the cookie. No changes were made. " +
			"Send the request again with the browser's new cookie. " +
			"Do not create a session: its cookie would log the user out."
	case errors.Is(err, session.ErrNotFound), errors.Is(err, session.ErrGone):
		p.Name, p.Title = "session-gone", "No such session"
		p.Detail = "The session was deleted, has expired, or never existed. Create a new one."
	case errors.Is(err, session.ErrLocked):
		p.Name, p.Title, p.RetryAfter = "session-locked", "Another request has locked the session", 1
		p.Detail = "The lock was not released in time. No changes were made. Try again."
	case errors.Is(err, session.ErrLeaseLost):
		p.Name, p.Title = "lease-lost", "The lock on the session is lost"
		p.Detail = "The lock was released, or not renewed in time. " +
			"Another client may have changed the session since. No changes were made. " +
			"Lock the session again, and read it."
	case errors.Is(err, session.ErrTooMany):
		p.Name, p.Title = "too-many-sessions", "The user has too many sessions"
		p.Detail = err.Error() + ". No changes were made. End one of them, or raise session.per-user."
	case errors.Is(err, session.ErrReadOnly):
		p.Name, p.Title = "read-only", "A read-only request has changed its session"
		p.Detail = "The request is marked read-only, either by session.read-only or by the request itself. " +
			"No changes were made."
	case errors.Is(err, session.ErrTooLarge):
		p.Name, p.Title = "too-large", "Too large"
		p.Detail = err.Error() + ". No changes were made. Store less in a session, or raise session.max-bytes."
	case errors.Is(err, session.ErrInvalid):
		p.Name, p.Title = "bad-request", "The request is malformed"
		p.Detail = err.Error()
	case errors.Is(err, session.ErrOutcomeUnknown), errors.Is(err, store.ErrAmbiguous):
		p.Name, p.Title, p.RetryAfter = "outcome-unknown", "The outcome of the write is unknown", 1
		p.Detail = "The store did not acknowledge the write. Send the request again with the same Idempotency-Key, " +
			"or read the resource to see whether it was applied."
	case errors.Is(err, proto.ErrSchema):
		p.Name, p.Title = "newer-schema", "Written by a newer release"
		p.Detail = "A newer release of klatch wrote this record. Upgrade this node."
	case errors.As(err, &refused):
		p.Name, p.Title, p.RetryAfter = "store-unavailable", "The store is unavailable", 1
		p.Detail = "No changes were made: " + refused.Reason + ". Try again once this is resolved."
	default:
		p.Name, p.Title, p.RetryAfter = "store-unavailable", "The store is unavailable", 1
		p.Detail = "The store timed out, or the node is stopping. No changes were made. " +
			"Try again. If the error persists, see the node's log."
	}
	return p
}
