package tenants

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"go.uber.org/zap"

	"klatch/internal/bench"
	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/session"
	"klatch/internal/tenant"
	"klatch/server"
)

// sessionsPerSite is the same for all sites, so that they differ only in their tenants.
const sessionsPerSite = 10_000

// site is a node with web servers in front of it. It uses package node because the public API cannot manage tenants.
type site struct {
	*node.Node
	servers map[int]*httptest.Server // by number of handlers
	visits  []bench.Request          // host and cookie of each session
}

func hostOf(i int) string { return fmt.Sprintf("t%d.example", i) }

func pathOf(handler int) string { return fmt.Sprint("/page-", handler) }

// startSite starts a node with a server for each number of handlers. If file is not empty, the node forms a cluster
// with the experiment's other sites, on that SQLite file.
func (r *run) startSite(ctx context.Context, file string, handlers ...int) (*site, error) {
	c := config.Default()
	c.Name, c.Cluster, c.Store = fmt.Sprint("bench-", len(r.sites)), "bench", "memory:"
	c.HTTP, c.Admin, c.Gossip = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	c.DrainGrace, c.Session.Idle = 0, time.Hour
	c.Near.MaxBytes, c.Near.MaxAge = 64<<20, time.Hour
	if file != "" {
		c.Store, c.Hosts = "sqlite:"+file, tenant.Hosts{"localhost": true} // reject the hosts of unknown tenants
		if len(r.sites) > 0 {
			c.Join = []string{r.sites[0].Address("gossip")}
		}
	}
	n, err := node.Start(ctx, c, server.New(server.Options{}).Hooks(), "bench", zap.NewNop())
	if err != nil {
		return nil, err
	}
	s := &site{Node: n, servers: map[int]*httptest.Server{}}
	for _, count := range handlers {
		if s.servers[count] == nil {
			s.servers[count] = httptest.NewServer(n.Middleware(pages(count)))
		}
	}
	r.sites = append(r.sites, s)
	return s, nil
}

// stopSites stops all sites without draining them.
func (r *run) stopSites() (err error) {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	for _, s := range r.sites {
		for _, web := range s.servers {
			web.Close()
		}
		err = errors.Join(err, s.Run(canceled))
	}
	r.sites = nil
	return err
}

// populate creates tenants, and sessions that are spread evenly over them.
func (s *site) populate(ctx context.Context, tenants, sessions int) error {
	var drafts []tenant.Draft
	for i := range tenants {
		drafts = append(drafts, tenant.Draft{Name: fmt.Sprint("t", i), Hosts: []string{hostOf(i)}})
	}
	for batch := range slices.Chunk(drafts, tenant.MaxBatchSize) {
		if _, err := s.Tenants().Put(ctx, tenant.Condition{}, batch...); err != nil {
			return err
		}
	}
	for i := range sessions {
		host := hostOf(i % max(tenants, 1))
		manager, err := s.SessionsOf(host)
		if err != nil {
			return err
		}
		name := session.Bytes(fmt.Append(nil, "visitor ", i))
		created, err := manager.Create(ctx, session.Draft{Attributes: map[string]session.Value{"name": name}})
		if err != nil {
			return err
		}
		cookie := http.Header{"Cookie": {"klatch=" + created.Token().Cookie()}}
		s.visits = append(s.visits, bench.Request{Host: host, Header: cookie})
	}
	return nil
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
func (r *run) visitors(clients, handlers int, sites ...*site) bench.Workload {
	visit := func(ctx context.Context, client, _ int) error {
		s := sites[client%len(sites)]
		request := s.visits[rand.N(len(s.visits))]
		request.URL = s.servers[handlers].URL + pathOf(rand.N(max(handlers, 1)))
		_, err := r.client.Send(ctx, request)
		return err
	}
	return bench.Workload{Clients: clients, Recorder: bench.NewRecorder(), Do: visit}
}

// bystanders returns a light workload that shows how an experiment affects other tenants.
func (r *run) bystanders(duration time.Duration, sites ...*site) bench.Workload {
	w := r.visitors(4, 0, sites...)
	w.Duration, w.Pause = duration, 2*time.Millisecond
	return w
}
