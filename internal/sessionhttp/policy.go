// Package sessionhttp holds a tenant's policy for sessions over HTTP: the attributes of the cookie, and which requests
// lock or only read their session. The settings define it; the middleware in package session and the HTTP API apply it.
package sessionhttp

import (
	"cmp"
	"net/http"

	"klatch/internal/sessiondb"
)

// Policy configures the session middleware. The zero value is a safe default.
type Policy struct {
	CookieName  string        // default "klatch"
	Path        string        // default "/"
	Domain      string        // default: only the host that sets the cookie
	SameSite    http.SameSite // default Lax
	Secure      Secure        // default SecureAuto
	Partitioned bool          // implies Secure

	// Level is the consistency level for loading the session.
	Level sessiondb.Level

	// Exclusive reports whether a request locks its session. If set, it overrides Settings.Locking, for example to lock
	// only some paths. An exclusive request locks its session before the handler runs, and unlocks it on Current.Save
	// or when the response starts. The lock is also released while the upload of a large body is stalled.
	Exclusive func(*http.Request) bool
	// ReadOnly reports whether a request is forbidden to modify its session. Read-only requests never wait for the
	// lock; saving a change fails with ErrReadOnly.
	ReadOnly func(*http.Request) bool

	// OnError writes the entire response when the session cannot be loaded or saved. The default sends the code from
	// session.Status with a short message.
	OnError func(http.ResponseWriter, *http.Request, error)

	// OnPlainHTTP is called when SecureAuto sends a non-Secure cookie to a non-loopback client.
	OnPlainHTTP func(*http.Request)

	// OnInvalid is called when a handler tries to store a value that cannot be encoded, in case it ignores the error.
	OnInvalid func(*http.Request, error)

	// OnLate is called when a handler modifies its session after the response has started. Such changes are not saved.
	// It is called at most once per request, on the goroutine that made the change, possibly long after the handler has
	// returned.
	OnLate func(*http.Request)
}

// WithDefaults returns a copy of p with the defaults applied.
func WithDefaults(p Policy) *Policy {
	p.CookieName = cmp.Or(p.CookieName, "klatch")
	p.Path = cmp.Or(p.Path, "/")
	p.SameSite = cmp.Or(p.SameSite, http.SameSiteLaxMode)
	if p.ReadOnly == nil {
		p.ReadOnly = func(*http.Request) bool { return false }
	}
	return &p
}
