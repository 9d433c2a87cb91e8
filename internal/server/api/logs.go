package api

import (
	"net/http"
	"strconv"
	"strings"

	"klatch/internal/membership/logtail"
	"klatch/internal/web/problem"
)

// getLogs returns the tail of every node's log.
func (c call) getLogs() error {
	after := logtail.Positions{}
	for _, text := range c.URL.Query()["after"] {
		number, node, _ := strings.Cut(text, "@")
		position, err := strconv.ParseInt(number, 10, 64)
		if err != nil || node == "" {
			return problem.BadRequest(`Query parameter after must be POSITION@NODE, ` +
				`from the field "next" of the previous response.`)
		}
		after[node] = position
	}
	return c.writeJSON(http.StatusOK, logtail.Read(c.Context(), c.Peers, after))
}
