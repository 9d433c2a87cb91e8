package api

import (
	"encoding/json"
	"net/http"
)

// claimBody is the JSON representation of a claimed session.
type claimBody struct {
	Receipt string          `json:"receipt"`
	Session json.RawMessage `json:"session"`
}

func (c Call) claimEnded() error {
	claims, more, err := c.tenant.Sessions.Listeners().Claim(c.Context(), c.Request.PathValue("name"))
	if err != nil {
		return err
	}
	bodies := make([]claimBody, 0, len(claims))
	for _, claim := range claims {
		bodies = append(bodies, claimBody{claim.Receipt, sessionBody{Session: claim.Session}.appendTo(nil)})
	}
	return c.writeJSON(http.StatusOK, map[string]any{"claims": bodies, "more": more})
}

func (c Call) acknowledgeClaim() error {
	listeners := c.tenant.Sessions.Listeners()
	err := listeners.Acknowledge(c.Context(), c.Request.PathValue("name"), c.Request.PathValue("receipt"))
	if err != nil {
		return err
	}
	return c.noContent()
}
