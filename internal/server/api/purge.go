package api

import (
	"net/http"

	"klatch/internal/cache/purge"
	"klatch/internal/web/problem"
)

// purge removes pages from the caches of all nodes. It then sends events to the clients that follow the URLs or the user.
func (a tenantAPI) purge(w http.ResponseWriter, r *http.Request) {
	var body struct {
		purge.Selector
		User string `json:"principal"` // clients that follow this user get an event too
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	scopes, err := body.Scopes()
	if err != nil {
		problem.BadRequest("%v.", err).Write(w)
		return
	}
	a.raise(w, r, scopes, func() {
		if paths := body.Paths(); len(paths) > 0 || body.User != "" {
			a.Announce(a.Space, paths, body.User)
		}
	})
}
