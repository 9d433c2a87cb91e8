package api

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"klatch/internal/session"
	"klatch/internal/web/problem"
	"klatch/proto"
)

// leaseHeader carries the caller's lock token.
const leaseHeader = "Klatch-Lease"

// waiting extends the request's deadline by the lock wait, so that a full requestTimeout remains once the lock is
// acquired.
func (a tenantAPI) waiting(
	w http.ResponseWriter, r *http.Request, wait time.Duration,
) (*http.Request, context.CancelFunc) {
	if wait == 0 {
		wait = a.Sessions.LeaseWait()
	}
	return within(w, r, requestTimeout+min(max(wait, 0), session.MaxLeaseWait))
}

// acquireLease locks a session on behalf of a client.
func (a tenantAPI) acquireLease(w http.ResponseWriter, r *http.Request) {
	var body struct {
		TTL  duration `json:"ttl"`
		Wait maxWait  `json:"wait"`
	}
	if !knownParameters(w, r) || r.ContentLength != 0 && !a.readJSON(w, r, &body) {
		return
	}
	r, cancel := a.waiting(w, r, time.Duration(body.Wait))
	defer cancel()
	id := r.PathValue("id")
	token, s, err := a.Sessions.Locker().AcquireForClient(r.Context(), id, session.LeaseOptions{
		TTL: time.Duration(body.TTL), Wait: time.Duration(body.Wait), After: a.shown.Version,
	})
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	if r.Context().Err() != nil { // the client disconnected without the token, so it cannot release the lock
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), requestTimeout)
		defer cancel()
		_ = a.Sessions.Locker().Release(ctx, id, token) // best effort; the lock has a TTL
		problem.Of(session.ErrLocked).Write(w)
		return
	}
	w.Header().Set("ETag", etag(s.Version()))
	a.writeLease(w, token, sessionJSON(s, ""))
}

// renewLease extends a lock's TTL.
func (a tenantAPI) renewLease(w http.ResponseWriter, r *http.Request) {
	var body struct {
		TTL duration `json:"ttl"`
	}
	if !knownParameters(w, r) || r.ContentLength != 0 && !a.readJSON(w, r, &body) {
		return
	}
	token, ok := requireLease(w, r)
	if !ok {
		return
	}
	if err := a.Sessions.Locker().Renew(r.Context(), r.PathValue("id"), token, time.Duration(body.TTL)); err != nil {
		problem.Of(err).Write(w)
		return
	}
	a.writeLease(w, token, nil)
}

// releaseLease releases a lock.
func (a tenantAPI) releaseLease(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	token, ok := requireLease(w, r)
	if !ok {
		return
	}
	if err := a.Sessions.Locker().Release(r.Context(), r.PathValue("id"), token); err != nil {
		problem.Of(err).Write(w)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}

func (a tenantAPI) writeLease(w http.ResponseWriter, token proto.Version, s json.RawMessage) {
	w.Header().Set(leaseHeader, token.String())
	a.writeJSON(w, http.StatusOK, struct {
		Token   string          `json:"token"`
		Session json.RawMessage `json:"session,omitempty"`
	}{token.String(), s})
}

// requireLease returns the caller's lock token. If it is missing or malformed, requireLease writes an error response
// and returns false.
func requireLease(w http.ResponseWriter, r *http.Request) (token proto.Version, ok bool) {
	if token, ok = namedLease(w, r); ok && token == 0 {
		problem.BadRequest("Header %s is missing: send the token that you got with the lock.", leaseHeader).Write(w)
		return 0, false
	}
	return token, ok
}

// namedLease returns the caller's lock token, or zero if there is none. If the header is malformed, it writes an error
// response and returns false.
func namedLease(w http.ResponseWriter, r *http.Request) (token proto.Version, ok bool) {
	text := r.Header.Get(leaseHeader)
	if text == "" {
		return 0, true
	}
	token, err := proto.ParseVersion(text)
	if err != nil || token == 0 {
		problem.BadRequest("Header %s is malformed: send the token that you got with the lock.", leaseHeader).Write(w)
		return 0, false
	}
	return token, true
}

// leaseConditions parses the lock header and query parameters into opts. If they are malformed, it writes an error
// response and returns false.
func leaseConditions(w http.ResponseWriter, r *http.Request, opts *session.CommitOptions) (ok bool) {
	query := r.URL.Query()
	if opts.Lease, ok = namedLease(w, r); !ok {
		return false
	}
	if opts.Release, ok = flag(query, "release"); !ok {
		problem.BadRequest("Query parameter release: use true or false.").Write(w)
		return false
	}
	if opts.Release && opts.Lease == 0 {
		problem.BadRequest("Query parameter release needs the token of your lock in the header %s.",
			leaseHeader).Write(w)
		return false
	}
	if text := query.Get("wait"); text != "" {
		var wait maxWait
		if err := wait.UnmarshalJSON(quoted(text)); err != nil {
			problem.BadRequest("Query parameter %v.", err).Write(w)
			return false
		}
		opts.Wait = time.Duration(wait)
	}
	return true
}
