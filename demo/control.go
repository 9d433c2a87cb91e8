package demo

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"

	"klatch/demo/internal/shop"
	"klatch/internal/http/inbound"
	"klatch/internal/http/problem"
)

// control returns the handler for the control port:
//
//	GET    /             describes this port
//	GET    /console      redirects to the console, or to its page for ?session=ID
//	GET    /visitors     reports what the simulated visitors have seen
//	GET    /nodes        lists the running nodes
//	POST   /nodes        restarts a stopped node or starts a new one, and waits until it is ready
//	DELETE /nodes/NAME   kills a node to simulate a crash
func control(s *supervisor, visitors []*shop.Group) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, http.StatusOK, map[string]string{
			"title":  "klatch demo control API",
			"detail": "The commands klatch demo add and kill use this address.",
			"nodes":  "/nodes",
		}, nil)
	})
	mux.HandleFunc("GET /console", func(w http.ResponseWriter, r *http.Request) {
		target := adminURL(s.opts.BasePort)
		if id := r.FormValue("session"); id != "" {
			target += "/sessions/detail?id=" + url.QueryEscape(id)
		}
		http.Redirect(w, r, target, http.StatusFound)
	})
	mux.HandleFunc("GET /visitors", func(w http.ResponseWriter, _ *http.Request) {
		var reports []shop.Report
		for _, group := range visitors {
			reports = append(reports, group.Report())
		}
		respond(w, http.StatusOK, reports, nil)
	})
	mux.HandleFunc("GET /nodes", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, http.StatusOK, s.nodes(), nil)
	})
	mux.HandleFunc("POST /nodes", func(w http.ResponseWriter, r *http.Request) {
		// Finish this even if the client disconnects.
		info, err := s.add(context.WithoutCancel(r.Context()))
		respond(w, http.StatusCreated, info, err)
	})
	mux.HandleFunc("DELETE /nodes/{name}", func(w http.ResponseWriter, r *http.Request) {
		name := r.PathValue("name")
		respond(w, http.StatusOK, map[string]string{"killed": name}, s.kill(name))
	})
	// Accept only requests addressed to loopback, so that other websites cannot control the demo.
	noOther := func(string) bool { return false }
	return inbound.Check(inbound.LocalOnly(noOther, http.NewCrossOriginProtection().Handler(mux)))
}

// respond writes body as JSON, or a problem document if err is non-nil.
func respond(w http.ResponseWriter, status int, body any, err error) {
	if err != nil {
		p := problem.Problem{
			Name: "demo-failed", Status: http.StatusInternalServerError,
			Title: "Operation failed", Detail: err.Error(),
		}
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
