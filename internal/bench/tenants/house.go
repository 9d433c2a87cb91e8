package tenants

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/internal/node"
	"klatch/internal/session"
	"klatch/internal/tenant"
	"klatch/server"
)

// visitors is the number of sessions in each house. It is the same for all houses, so that they differ only in their
// tenants.
const visitors = 10_000

// house is a node with its tenants and sessions. It has a web server for each number of handlers.
type house struct {
	node    *node.Node
	visits  []visit
	servers []*http.Server
	doors   map[int][]string // the URLs of all pages; the key is the number of handlers
}

// visit has the host and the cookie that a client sends to use its session.
type visit struct{ host, cookie string }

// hostOf returns the host of a tenant.
func hostOf(i int) string { return fmt.Sprintf("t%d.example", i) }

// start starts a node. The function change can change the configuration before the start.
func start(ctx context.Context, change func(*config.Config)) (*node.Node, error) {
	cfg := config.Default()
	cfg.Name, cfg.Cluster, cfg.Store = "bench", "bench", "memory:"
	cfg.HTTP, cfg.Admin, cfg.Gossip = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	cfg.DrainGrace, cfg.Session.Idle = 0, time.Hour
	cfg.Near.MaxBytes, cfg.Near.MaxAge = 64<<20, time.Hour
	change(&cfg)
	return node.Start(ctx, cfg, server.New(server.Options{}).Hooks(), "bench", zap.NewNop())
}

// build starts a house.
func build(ctx context.Context, tenants int, handlers []int) (*house, error) {
	n, err := start(ctx, func(*config.Config) {})
	if err != nil {
		return nil, err
	}
	h := &house{node: n, doors: map[int][]string{}}
	if err := errors.Join(addMany(ctx, n, tenants), h.invite(ctx, tenants, visitors), h.open(handlers)); err != nil {
		return nil, errors.Join(err, h.close())
	}
	return h, nil
}

// addMany adds the given number of tenants.
func addMany(ctx context.Context, n *node.Node, tenants int) error {
	var drafts []tenant.Draft
	for i := range tenants {
		drafts = append(drafts, tenant.Draft{Name: fmt.Sprintf("t%d", i), Hosts: []string{hostOf(i)}})
		if len(drafts) == tenant.MaxAtOnce || i == tenants-1 {
			if _, err := n.Tenants().Put(ctx, tenant.Condition{}, drafts...); err != nil {
				return err
			}
			drafts = drafts[:0]
		}
	}
	return nil
}

// invite creates the sessions, the same number for each tenant.
func (h *house) invite(ctx context.Context, tenants, visitors int) error {
	for i := range visitors {
		host := hostOf(i % max(tenants, 1))
		sessions, err := h.node.SessionsOf(host)
		if err != nil {
			return err
		}
		made, err := sessions.Create(ctx, session.Draft{Attributes: map[string]session.Value{"name": session.Bytes(fmt.Append(nil, "visitor ", i))}})
		if err != nil {
			return err
		}
		h.visits = append(h.visits, visit{host, "klatch=" + made.Token().Cookie()})
	}
	return nil
}

// open starts the web servers.
func (h *house) open(handlers []int) error {
	for _, n := range handlers {
		socket, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		server := &http.Server{Handler: h.node.Middleware(site(n)), ReadHeaderTimeout: time.Minute}
		h.servers = append(h.servers, server)
		for i := range max(n, 1) {
			h.doors[n] = append(h.doors[n], "http://"+socket.Addr().String()+path(i))
		}
		go func() { _ = server.Serve(socket) }() // ends with close
	}
	return nil
}

// site returns a web site. It has one handler for each page, and one handler for all other paths.
func site(handlers int) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", greet("no page"))
	for i := range handlers {
		mux.HandleFunc(path(i), greet(fmt.Sprint("page ", i)))
	}
	return mux
}

// path returns the path of a handler.
func path(i int) string { return fmt.Sprintf("/page-%d", i) }

func greet(page string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		s := session.From(r)
		if s.ID() == "" {
			http.Error(w, "no session", http.StatusNotFound)
			return
		}
		fmt.Fprintf(w, "%s of %s greets %s\n", page, s.Tenant(), s.String("name"))
	}
}

func (h *house) close() error {
	var failures []error
	for _, server := range h.servers {
		failures = append(failures, server.Close())
	}
	return errors.Join(append(failures, end(h.node))...)
}

// end stops a node at once.
func end(n *node.Node) error {
	ctx, stop := context.WithCancel(context.Background())
	stop()
	return n.Run(ctx)
}
