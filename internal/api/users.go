package api

import (
	"net/http"
	"time"

	"klatch/internal/sessiondb/users"
)

// deviceBody is the JSON representation of one of a user's sessions.
type deviceBody struct {
	ID         string `json:"id"`
	Label      string `json:"label"`
	Bound      string `json:"bound"`
	LastAccess string `json:"lastAccess"`
	Route      string `json:"route"`

	Application string `json:"application,omitempty"`
}

func (c Call) getDevices() error {
	name := c.Request.PathValue("name")
	devices, err := users.Of(c.sessions.Scope).Devices(c.Context(), name)
	if err != nil {
		return err
	}
	bodies := make([]deviceBody, 0, len(devices))
	for _, d := range devices {
		bodies = append(bodies, deviceBody{
			ID: d.ID, Label: d.Label, Route: d.Route, Application: d.Application,
			Bound: d.LoggedIn.UTC().Format(time.RFC3339Nano), LastAccess: d.LastAccess.UTC().Format(time.RFC3339Nano),
		})
	}
	return c.writeJSON(http.StatusOK, map[string]any{"user": name, "sessions": bodies})
}

func (c Call) logoutUser() error {
	proof := c.Request.Header.Get(proofHeader)
	name := c.Request.PathValue("name")
	unconfirmed, err := users.Of(c.sessions.Scope).LogoutUserIn(c.Context(), name, proof, c.query["also"])
	if err != nil {
		return err
	}
	c.settle(nil)
	c.setUnconfirmed(unconfirmed)
	return c.noContent()
}
