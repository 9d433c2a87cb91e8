package api

import (
	"net/http"
	"strconv"
	"strings"

	"klatch/internal/telemetry/logtail"
	"klatch/internal/web/problem"
)

// getLogs returns the tail of every node's log.
func (a *API) getLogs(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "after") {
		return
	}
	after := logtail.Positions{}
	for _, text := range r.URL.Query()["after"] {
		number, node, _ := strings.Cut(text, "@")
		position, err := strconv.ParseInt(number, 10, 64)
		if err != nil || node == "" {
			problem.BadRequest(`Query parameter after must be POSITION@NODE, ` +
				`from the field "next" of the previous response.`).Write(w)
			return
		}
		after[node] = position
	}
	a.writeJSON(w, http.StatusOK, logtail.Read(r.Context(), a.Logs, after))
}
