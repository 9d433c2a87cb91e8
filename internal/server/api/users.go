package api

import (
	"net/http"
	"time"

	"klatch/internal/web/problem"
)

// deviceBody is the JSON representation of one of a user's sessions.
type deviceBody struct {
	ID         string `json:"id"`
	Label      string `json:"label"`
	Bound      string `json:"bound"`
	LastAccess string `json:"lastAccess"`
	Route      string `json:"route"`
}

func (a tenantAPI) getDevices(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	name := r.PathValue("name")
	devices, err := a.Sessions.Users().Devices(r.Context(), name)
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	bodies := make([]deviceBody, 0, len(devices))
	for _, d := range devices {
		bodies = append(bodies, deviceBody{
			ID: d.ID, Label: d.Label, Route: d.Route,
			Bound: d.LoggedIn.UTC().Format(time.RFC3339Nano), LastAccess: d.LastAccess.UTC().Format(time.RFC3339Nano),
		})
	}
	a.writeJSON(w, http.StatusOK, map[string]any{"principal": name, "sessions": bodies})
}

func (a tenantAPI) revokeAll(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r) {
		return
	}
	unconfirmed, err := a.Sessions.Users().RevokeAll(r.Context(), r.PathValue("name"))
	if err != nil {
		problem.Of(err).Write(w)
		return
	}
	setUnconfirmed(w, unconfirmed)
	w.WriteHeader(http.StatusNoContent)
}
