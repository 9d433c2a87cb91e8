package tenants

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"klatch"
	"klatch/internal/clock"
	"klatch/internal/loadgen"
	"klatch/server"
	"klatch/session"
)

const (
	memory = "memory:" // the store of a standalone site

	sessionsPerSite = 10_000 // the same for all sites, so that they differ only in their tenants
	tenantsPerPut   = 1000   // the limit of the admin API
)

// site is a node with web servers in front of it.
type site struct {
	*klatch.Node
	runner     *loadgen.Runner
	tenantsURL string            // in the admin API
	gossip     string            // host:port
	urls       map[int]string    // of the web servers, by number of handlers
	visits     []loadgen.Request // host and cookie of each session
}

func hostOf(i int) string { return fmt.Sprintf("t%d.example", i) }

func pathOf(handler int) string { return fmt.Sprint("/page-", handler) }

// startSite starts a node with a server for each number of handlers. It registers cleanups that stop them.
func startSite(r *loadgen.Runner, store string, join []string, handlers ...int) *site {
	ports := r.Ports(2)
	admin, gossip := ports.Address(0), ports.Address(1)
	settings := map[string]string{"admin": admin, "near.max-age": "1h"}
	if store != memory {
		settings["host"] = "localhost" // reject the hosts of unknown tenants
	}
	node, err := klatch.Open(klatch.Config{
		Application: "default",
		Store:       store, Join: join, Gossip: gossip, Idle: time.Hour, Settings: settings,
		Servers: server.New(server.Options{}), Logger: slog.New(slog.DiscardHandler),
	})
	r.Check(err)
	r.Cleanup(func() { r.Check(node.Close()) })
	s := &site{
		Node: node, runner: r, tenantsURL: "http://" + admin + "/v1/tenants", gossip: gossip,
		urls: map[int]string{},
	}
	for _, count := range handlers {
		web := httptest.NewServer(node.Middleware(pages(count)))
		r.Cleanup(web.Close)
		s.urls[count] = web.URL
	}
	return s
}

// tenant is a tenant in the admin API.
type tenant struct {
	Name     string            `json:"name"`
	Hosts    []string          `json:"hosts"`
	Settings map[string]string `json:"settings"`
}

// put creates tenants.
func (s *site) put(tenants ...tenant) {
	for batch := range slices.Chunk(tenants, tenantsPerPut) {
		body := map[string]any{"tenants": batch}
		s.runner.Send(loadgen.Request{Method: http.MethodPut, URL: s.tenantsURL, Body: body})
	}
}

// populate creates tenants, and sessions that are spread evenly over them.
func (s *site) populate(tenants, sessions int) {
	var all []tenant
	for i := range tenants {
		all = append(all, tenant{Name: fmt.Sprint("t", i), Hosts: []string{hostOf(i)}})
	}
	s.put(all...)
	greet := s.Middleware(pages(0))
	for i := range sessions {
		host, response := hostOf(i%max(tenants, 1)), httptest.NewRecorder()
		s.Middleware(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			s.runner.Check(session.From(r).Set("name", fmt.Sprint("visitor ", i)))
		})).ServeHTTP(response, httptest.NewRequest(http.MethodPost, "http://"+host+"/", nil))
		cookie, err := http.ParseSetCookie(response.Header().Get("Set-Cookie"))
		s.runner.Check(err)
		header := http.Header{"Cookie": {"klatch=" + cookie.Value}}

		// A visitor's first return writes the session. Later requests only read it.
		again := httptest.NewRequest(http.MethodGet, "http://"+host+"/", nil)
		again.Header = header.Clone()
		greet.ServeHTTP(httptest.NewRecorder(), again)
		s.visits = append(s.visits, loadgen.Request{Host: host, Header: header})
	}
}

// pages returns a mux with the given number of handlers, and a fallback.
func pages(handlers int) http.Handler {
	mux := http.NewServeMux()
	greet := func(w http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		if s.ID() == "" {
			http.Error(w, "no session", http.StatusNotFound)
			return
		}
		fmt.Fprintf(w, "%s of %s greets %s\n", r.Pattern, s.Tenant(), s.String("name"))
	}
	mux.HandleFunc("/", greet)
	for i := range handlers {
		mux.HandleFunc(pathOf(i), greet)
	}
	return mux
}

// visitors returns a workload whose clients are spread over sites, and request random pages with random sessions.
func (r run) visitors(recorder *loadgen.Recorder, clients, handlers int, sites ...*site) loadgen.Workload {
	return loadgen.Workload{Clients: clients, Do: func(client, _ int) {
		start, s := time.Now(), sites[client%len(sites)]
		request := s.visits[rand.N(len(s.visits))]
		request.URL = s.urls[handlers] + pathOf(rand.N(max(handlers, 1)))
		r.Send(request)
		recorder.Add(time.Since(start), nil)
	}}
}

// bystanders measures a light load on sites while during runs. It shows how an experiment affects other tenants.
func (r run) bystanders(during func(), sites ...*site) Spread {
	var recorder loadgen.Recorder
	w := r.visitors(&recorder, 4, 0, sites...)
	w.Pause = 2 * time.Millisecond
	w.While(r.Context, during)
	return spreadOf(&recorder)
}

// idle is like bystanders, while nothing else happens for the given time.
func (r run) idle(d time.Duration, sites ...*site) Spread {
	return r.bystanders(func() { r.Check(clock.Sleep(r.Context, d)) }, sites...)
}
