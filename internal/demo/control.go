package demo

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"klatch/internal/server/readable"
	"klatch/internal/web/inbound"
	"klatch/internal/web/problem"
)

// control returns the handler of the control port:
//
//	GET    /             says what this port is
//	GET    /console      redirects to the console
//	GET    /nodes        lists the running nodes
//	POST   /nodes        restarts a stopped node, or else starts a new one, and waits until it is ready
//	DELETE /nodes/NAME   kills a node, as a crash would
func control(s *supervisor) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		answer(w, http.StatusOK, map[string]string{"title": "Control of klatch demo", "detail": "The commands klatch demo add and kill use this address.", "nodes": "/nodes"}, nil)
	})
	mux.Handle("GET /console", http.RedirectHandler(adminURL(s.opts.BasePort), http.StatusFound))
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, s.nodes(), nil) })
	mux.HandleFunc("POST /nodes", func(w http.ResponseWriter, r *http.Request) {
		// Finish this even if the client disconnects.
		info, err := s.add(context.WithoutCancel(r.Context()))
		answer(w, http.StatusCreated, info, err)
	})
	mux.HandleFunc("DELETE /nodes/{name}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		answer(w, http.StatusOK, map[string]string{"killed": name}, s.kill(name))
	})
	// Web pages must not control the demo, so only requests to a loopback address are allowed.
	noOther := func(string) bool { return false }
	return readable.Handler(inbound.Check(inbound.LocalOnly(noOther, http.NewCrossOriginProtection().Handler(mux))))
}

// answer answers with the body or, if there is an error, with a problem document.
func answer(w http.ResponseWriter, status int, body any, err error) {
	if err != nil {
		p := problem.Problem{Name: "demo-failed", Status: http.StatusInternalServerError, Title: "That did not work", Detail: err.Error()}
		if errors.Is(err, errNoSuchNode) {
			p.Name, p.Status, p.Title = "no-such-node", http.StatusNotFound, "No such node"
		}
		p.Write(w)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client is gone
}
