package api

import (
	"net/http"

	"klatch/internal/cache/purge"
	"klatch/internal/web/problem"
)

// purge invalidates cached pages on all nodes and then notifies the subscribers of the URLs and the user.
func (a tenantAPI) purge(w http.ResponseWriter, r *http.Request) {
	var body struct {
		purge.Selector
		User string `json:"principal"` // this user's subscribers are notified too
	}
	if !knownParameters(w, r) || !a.readJSON(w, r, &body) {
		return
	}
	scopes, err := body.Scopes()
	if err != nil {
		problem.BadRequest("%v.", err).Write(w)
		return
	}
	a.purgeScopes(w, r, scopes, func() {
		if paths := body.Paths(); len(paths) > 0 || body.User != "" {
			a.Announce(a.Space, paths, body.User)
		}
	})
}
