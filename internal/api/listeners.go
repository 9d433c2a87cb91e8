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
	claims, more, err := c.Sessions.Claim(c.Context(), c.PathValue("name"))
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
	if err := c.Sessions.Acknowledge(c.Context(), c.PathValue("name"), c.PathValue("receipt")); err != nil {
		return err
	}
	return c.noContent()
}
