// Package problem writes HTTP error responses as problem documents (RFC 9457). Each has a stable type,
// urn:klatch:error:NAME, and a detail that suggests what to do next.
package problem

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"klatch/internal/budget"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/session"
	"klatch/store"
)

// Problem is an RFC 9457 problem document. It is also an error, so that a handler can return it.
type Problem struct {
	Name     string // the last part of the type: urn:klatch:error:NAME
	Status   int
	Title    string        // generic summary of the problem type
	Detail   string        // specific explanation and suggested remedy
	Current  proto.Version // stored version, if a precondition failed
	Document string        // ID of the document whose precondition failed
	Replaced bool          // a login has just replaced the cookie, so a new session would overwrite its successor
	Ended    bool          // the supplied secret is that of a session that has ended
	Outcome  string        // "dropped" or "ended" if the web request goes on although its save has lost a race
	Warning  string        // describes a conflict for the application's log
	// ClusterWide means that every node would refuse the request, so clients do not retry it.
	ClusterWide bool
	// RetryAfter is the Retry-After header value in seconds. Zero omits the header.
	RetryAfter int
}

// New returns a problem whose detail is formatted as by fmt.Sprintf.
func New(status int, name, title, format string, args ...any) Problem {
	return Problem{Name: name, Status: status, Title: title, Detail: fmt.Sprintf(format, args...)}
}

// Retry returns p with a Retry-After header.
func (p Problem) Retry(seconds int) Problem {
	p.RetryAfter = seconds
	return p
}

// Error implements error.
func (p Problem) Error() string { return p.Detail }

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
	if p.Outcome != "" {
		body["outcome"] = p.Outcome
	}
	if p.Warning != "" {
		body["warning"] = p.Warning
	}
	if p.Replaced {
		body["replaced"] = true
	}
	if p.Ended {
		body["ended"] = true
	}
	if p.ClusterWide {
		body["clusterWide"] = true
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

// ServeHTTP implements http.Handler by responding to every request with p.
func (p Problem) ServeHTTP(w http.ResponseWriter, _ *http.Request) { p.Write(w) }

// WriteToVisitor sends p in response to a request from a site's visitor. A browser that navigates gets a short page
// without the detail, which is addressed to operators. Other clients get the problem document.
func (p Problem) WriteToVisitor(w http.ResponseWriter, r *http.Request) {
	if !wantsPage(r) {
		p.Warning = ""
		p.Write(w)
		return
	}
	advice := "Your request could not be completed. Please go back, reload the page and try again."
	if p.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(p.RetryAfter))
		advice = "Your request cannot be handled right now. Please try again in a moment."
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(p.Status)
	_, _ = fmt.Fprintf(w, page, http.StatusText(p.Status), advice) // fails only if the client is gone
}

const page = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<title>%[1]s</title>
<h1>%[1]s</h1>
<p>%[2]s</p>
`

func wantsPage(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// BadRequest describes a malformed request.
func BadRequest(format string, args ...any) Problem {
	return New(http.StatusBadRequest, "bad-request", "The request is malformed", format, args...)
}

// TooLarge describes a body or a record that exceeds its size limit.
func TooLarge(format string, args ...any) Problem {
	return New(http.StatusRequestEntityTooLarge, "too-large", "Too large", format, args...)
}

// shortOfCPU describes a request that was shed for lack of CPU time.
func shortOfCPU() Problem {
	return New(http.StatusServiceUnavailable, "overloaded", "The node is overloaded",
		"The node is short of CPU time. No changes were made. Try again later, or on another node.").Retry(1)
}

// NotFound describes an unknown path.
func NotFound(path string) Problem {
	advice := "docs/openapi.yaml lists all resources."
	if strings.HasPrefix(path, "/v1/v1/") || path == "/v1/readyz" {
		advice = "A node's URL must not end in /v1, because the clients add that."
	}
	return New(http.StatusNotFound, "not-found", "No such resource", "There is no resource at %.100q. %s", path, advice)
}

// MethodNotAllowed describes a method that the resource does not support. allowed lists the supported methods.
func MethodNotAllowed(method, allowed string) Problem {
	return New(http.StatusMethodNotAllowed, "method-not-allowed", "Method not allowed",
		"This resource does not support the method %.20q. Use %s.", method, allowed)
}

// Of maps an error from package session or store to a Problem. If err is or wraps a Problem, Of returns that.
func Of(err error) Problem {
	if p, ok := errors.AsType[Problem](err); ok {
		return p
	}
	lost, ok := errors.AsType[*rules.RaceError](err)
	if !ok {
		return ofCause(err)
	}
	p := ofCause(lost.Cause)
	p.Warning = lost.Warning
	if lost.Outcome != rules.Refused {
		p.Outcome = lost.Outcome.String()
	}
	if lost.Outcome == rules.Ended {
		p.Detail = "The user is logged out. The session could not be saved without its user, so it has been deleted."
	}
	return p
}

// ofCause is like Of for an error that says nothing about a race.
func ofCause(err error) Problem {
	status := session.Status(err)
	if conflict, ok := errors.AsType[*rules.ConflictError](err); ok {
		p := New(status, "conflict", "The session has changed",
			"Another request changed attribute %.64q. No changes were made. Read the session and try again.",
			races.MaskName(conflict.Attribute))
		if conflict.Attribute == "" {
			p.Detail = "Another request changed the session. No changes were made. Read it and try again."
		}
		if conflict.Precondition {
			p.Name = "precondition-failed"
			p.Detail = "The session's version does not match If-Match. No changes were made. " +
				"Read the session and try again with its ETag."
		}
		p.Current = conflict.Current
		return p
	}
	switch {
	case errors.Is(err, rules.ErrCorrupt):
		return New(status, "session-corrupt", "The stored session is corrupt",
			"The session's record cannot be decoded. Other sessions are not affected. "+
				"Delete the session and create a new one.")
	case errors.Is(err, rules.ErrOutdated):
		return New(http.StatusPreconditionFailed, "snapshot-outdated", "The session has changed",
			"Another request has changed or locked the session. No changes were made. "+
				"Send the save again, with the snapshot's attributes and what the web request has read.")
	case errors.Is(err, rules.ErrEnded):
		p := New(http.StatusConflict, "session-exists", "The secret has been used",
			"A session with this ID has recently been deleted or replaced, or has expired. To keep logouts final, "+
				"the ID cannot be used again for up to eleven minutes. No changes were made. Generate a new ID. "+
				"Keep data whose IDs are reused on the Redis port.")
		p.Ended = true
		return p
	case errors.Is(err, rules.ErrExists):
		return New(http.StatusConflict, "session-exists", "The secret has been used",
			"Another session has this secret. No changes were made. Generate a new one.")
	case errors.Is(err, rules.ErrNotFresh):
		return New(http.StatusConflict, "rotation-required", "The secret predates the login",
			"Only the request that created or rotated a session may bind a user to it, with the Klatch-Proof that it "+
				"got then. No changes were made. Send the user to POST /v1/session/rotate.")
	case errors.Is(err, rules.ErrLoggedOut):
		return New(status, "session-logged-out", "The user has been logged out",
			"Since this web request read its session, another has logged the user out or changed the user. "+
				"No changes were made. Do not retry or create a session: that would undo the logout.")
	case errors.Is(err, rules.ErrReplaced) && errors.Is(err, rules.ErrNotFound):
		p := New(http.StatusNotFound, "session-gone", "No such session",
			"A login has just replaced the cookie. Do not create a session: it would overwrite the new cookie.")
		p.Replaced = true
		return p
	case errors.Is(err, rules.ErrReplaced):
		return New(status, "session-replaced", "The session has a new cookie",
			"Another request, such as a login, has just replaced the cookie. No changes were made. "+
				"Send the request again with the browser's new cookie. "+
				"Do not create a session: its cookie would log the user out.")
	case errors.Is(err, rules.ErrNotFound), errors.Is(err, rules.ErrGone):
		return New(status, "session-gone", "No such session",
			"The session was deleted, has expired, or never existed. Create a new one.")
	case errors.Is(err, rules.ErrLocked):
		return New(status, "session-locked", "Another request has locked the session",
			"The lock was not released in time. No changes were made. Try again.").Retry(1)
	case errors.Is(err, rules.ErrLockLost):
		return New(status, "lock-lost", "The lock on the session is lost",
			"The lock was released, or not renewed in time. Another client may have changed the session since. "+
				"No changes were made. Lock the session again, and read it.")
	case errors.Is(err, rules.ErrTooMany):
		return New(status, "too-many-sessions", "The user has too many sessions",
			"%v. No changes were made. End one of them, or raise session.per-user.", err)
	case errors.Is(err, session.ErrReadOnly):
		return New(status, "read-only", "A read-only request has changed its session",
			"The request is marked read-only, either by session.read-only or by the request itself. "+
				"No changes were made.")
	case errors.Is(err, rules.ErrTooLarge):
		return TooLarge("%v. No changes were made. Store less in a session, or raise session.max-bytes.", err)
	case errors.Is(err, rules.ErrInvalid), errors.Is(err, pager.ErrInvalidPaging):
		return BadRequest("%v", err)
	case errors.Is(err, sessiondb.ErrOutcomeUnknown), errors.Is(err, store.ErrAmbiguous):
		return New(status, "outcome-unknown", "The outcome of the write is unknown",
			"The store did not acknowledge the write. Send the request again with the same Idempotency-Key, "+
				"or read the resource to see whether it was applied.").Retry(1)
	case errors.Is(err, budget.ErrExhausted):
		return New(http.StatusServiceUnavailable, "overloaded", "The node is overloaded",
			"The node has no memory for this request or its response. No changes were made. "+
				"Try again, or on another node. If the error persists, raise the node's memory setting.").Retry(1)
	case errors.Is(err, monitor.ErrCPU):
		return shortOfCPU()
	case errors.Is(err, store.ErrOverloaded):
		return New(status, "overloaded", "The store is overloaded",
			"More of this tenant's requests are waiting than the store can serve. No changes were made. "+
				"Try again at a lower rate.").Retry(1)
	case errors.Is(err, errors.ErrUnsupported) && !errors.Is(err, store.ErrUnavailable):
		return New(http.StatusNotImplemented, "cannot-list", "The store cannot list its records",
			"On Couchbase, listing needs version 7.6 and the role data_reader.")
	case errors.Is(err, proto.ErrSchema):
		return New(status, "newer-schema", "Written by a newer release",
			"A newer release of klatch wrote this record. Upgrade this node.")
	}
	p := New(status, "store-unavailable", "The store is unavailable",
		"The store cannot be used or is too slow, or the node is stopping. No changes were made. "+
			"Try again. If the error persists, see the node's log.")
	if refused, ok := errors.AsType[*store.RefusedError](err); ok {
		if errors.Is(err, store.ErrOverQuota) {
			p.Name, p.Title = "over-quota", "The tenant is over its quota"
		} else if errors.Is(err, store.ErrFull) {
			p.Name, p.Title = "store-full", "The store is full"
		} else if errors.Is(refused, store.ErrPartial) {
			p.Name, p.Title = "store-partial", "A part of the store is unavailable"
		}
		p.Detail = "No changes were made: " + refused.Reason + ". Try again once this is resolved."
	}
	return p.Retry(1)
}
