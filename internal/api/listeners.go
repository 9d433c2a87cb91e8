package api

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/listeners"
)

// maxClaimBody has room for the most session IDs that a claim can name.
const maxClaimBody = 64 << 10

func (c Call) claimEnded() error {
	var body struct {
		Sessions  []string `json:"sessions"`
		HeadStart duration `json:"headStart"`
	}
	if c.Request.ContentLength != 0 {
		if err := c.readLimitedJSON(&body, maxClaimBody); err != nil {
			return err
		}
	}
	opts := listeners.ClaimOptions{Sessions: body.Sessions, HeadStart: time.Duration(body.HeadStart), Memory: c.held}
	var gone []string
	opts.Gone = func(id string) { gone = append(gone, strconv.Quote(id)) }
	claims, more, err := listeners.Of(c.sessions.Scope).Claim(c.Context(), c.Request.PathValue("name"), opts)
	if err != nil {
		return err
	}
	text := []byte(`{"claims":[`)
	for i, claim := range claims {
		if i > 0 {
			text = append(text, ',')
		}
		text = fmt.Appendf(text, `{"receipt":"%s","session":`, claim.Receipt)
		text = sessionBody{Session: sessiondb.View(claim.Last)}.appendTo(text)
		text[len(text)-1] = '}' // in place of the newline
	}
	if body.Sessions != nil {
		text = fmt.Appendf(text, `],"gone":[%s`, strings.Join(gone, ","))
	}
	return c.writeEncoded(http.StatusOK, fmt.Appendf(text, `],"more":%t}`, more))
}

func (c Call) acknowledgeClaim() error {
	queues := listeners.Of(c.sessions.Scope)
	err := queues.Acknowledge(c.Context(), c.Request.PathValue("name"), c.Request.PathValue("receipt"))
	if err != nil {
		return err
	}
	return c.noContent()
}
