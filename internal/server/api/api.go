// Package api implements a node's HTTP API. Requests and responses are JSON, and errors are problem details documents.
// The API is specified in docs/openapi.yaml.
package api

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/events"
	"klatch/internal/membership/keyring"
	"klatch/internal/record/coherence"
	"klatch/internal/server/access"
	"klatch/internal/server/readable"
	"klatch/internal/telemetry/health"
	"klatch/internal/web/inbound"
	"klatch/internal/web/problem"
)

// requestTimeout is the per-request timeout, excluding time spent waiting for a lock.
const requestTimeout = 10 * time.Second

// Node is the part of a node that the API uses.
type Node interface {
	Name() string
	// Ready reports whether load balancers should route to this node, and the name of the node's state.
	Ready() (ready bool, state string)
	// Drain starts a graceful shutdown and returns immediately. If waitForBalancers is true, the node keeps serving
	// until load balancers have seen its readiness check fail.
	Drain(waitForBalancers bool)
	// DescribeStore summarizes where the data is stored and which failures it tolerates, or returns "" if the store
	// provides no description.
	DescribeStore(ctx context.Context) string
}

// Membership is the part of the cluster that the API uses.
type Membership interface {
	Members() []cluster.Member
	Join(ctx context.Context, addresses ...string) (int, error)
	RemoveMember(ctx context.Context, name string) error
}

// Options configures an [API]. All fields except PublicHosts and AdminHosts are required.
type Options struct {
	Tenants    Tenants
	Registry   Registry // manages tenants
	Events     *events.Log
	Purges     *purge.Register
	Keys       *keyring.Rotation
	Checker    *coherence.Checker
	Node       Node
	Problems   *health.Problems
	Membership Membership
	// Announce publishes an event to the subscribers of the URLs and, if user is not empty, of that user.
	Announce func(space string, urls []string, user string)
	Guard    *access.Guard
	// PublicHosts and AdminHosts report whether the listener accepts a Host header. They protect listeners that require
	// no token; see inbound.LocalOnly. A nil function accepts every host.
	PublicHosts, AdminHosts func(host string) bool

	// Backup writes all of the store's records to out.
	Backup func(ctx context.Context, out io.Writer) error

	// Overview returns the response body for GET /v1/overview.
	Overview func(ctx context.Context) any
	Logs     cluster.Peers

	Metrics http.Handler // serves GET /metrics on the admin listener
	Logger  *zap.Logger
}

// API serves a node's public and admin listeners.
type API struct {
	Options
	running sync.Map // keys of the idempotent operations in flight; see applyOnce
}

// New returns the API of a node.
func New(opts Options) *API { return &API{Options: opts} }

// resources maps path patterns to the resources of a listener.
type resources map[string]methods

// methods maps HTTP methods to the operations of one resource.
type methods map[string]operation

// operation is one method of a resource.
type operation struct {
	scope  access.Scope // required of the caller
	handle handler
}

// tenantResources returns the per-tenant resources.
func (a *API) tenantResources() resources {
	all := resources{
		"/v1/sessions":       {http.MethodPost: {access.Write, ofTenant(tenantAPI.createSession)}},
		"/v1/session/rotate": {http.MethodPost: {access.Write, byCookie(tenantAPI.rotateSession)}},
		"/v1/principals/{name}/sessions": {
			http.MethodGet:    {access.Read, ofTenant(tenantAPI.getDevices)},
			http.MethodDelete: {access.Write, repeatable(byPath, tenantAPI.revokeAll)},
		},
		"/v1/documents/{id}": {
			http.MethodGet:    {access.Read, ofTenant(tenantAPI.getDocument)},
			http.MethodPut:    {access.Write, repeatable(byPath, tenantAPI.putDocument)},
			http.MethodDelete: {access.Write, repeatable(byPath, tenantAPI.deleteDocument)},
		},
		"/v1/transactions": {http.MethodPost: {access.Write, repeatable(byPath, tenantAPI.transact)}},
		"/v1/events":       {http.MethodGet: {access.Read, ofTenant(tenantAPI.getEvents)}},
		"/v1/purge":        {http.MethodPost: {access.Write, repeatable(byPath, tenantAPI.purge)}},
	}
	maps.Copy(all, sessionResources("/v1/sessions/{id}", byPath))
	maps.Copy(all, sessionResources("/v1/session", byCookie))
	return all
}

// byPath is the identity wrapper, for handlers whose resource is identified by the request path.
func byPath(handle ofTenant) ofTenant { return handle }

// sessionResources returns a session's resources, rooted at path. Each handler is wrapped in find, which extracts the
// session ID from the request.
func sessionResources(path string, find func(ofTenant) ofTenant) resources {
	return resources{
		path: {
			http.MethodGet:    {access.Read, find(tenantAPI.getSession)},
			http.MethodPatch:  {access.Write, repeatable(find, tenantAPI.patchSession)},
			http.MethodPut:    {access.Write, repeatable(find, tenantAPI.putSession)},
			http.MethodDelete: {access.Write, repeatable(find, tenantAPI.deleteSession)},
		},
		path + "/add":    {http.MethodPost: {access.Write, repeatable(find, tenantAPI.addToSession)}},
		path + "/append": {http.MethodPost: {access.Write, repeatable(find, tenantAPI.appendToSession)}},
		path + "/lease": {
			http.MethodPost:   {access.Write, find(tenantAPI.acquireLease)},
			http.MethodPut:    {access.Write, find(tenantAPI.renewLease)},
			http.MethodDelete: {access.Write, find(tenantAPI.releaseLease)},
		},
	}
}

// adminResources returns the resources served only on the admin listener.
func (a *API) adminResources() resources {
	return resources{
		"/v1/stamps": {
			http.MethodGet:  {access.Read, ofTenant(tenantAPI.getEpoch)},
			http.MethodPost: {access.Write, repeatable(byPath, tenantAPI.postScopes)},
		},

		"/v1/tenants": {
			http.MethodGet: {access.Read, ofNode(a.getTenants)},
			http.MethodPut: {access.Admin, ofNode(a.putTenants)},
		},
		"/v1/tenants/{name}": {
			http.MethodGet:    {access.Read, ofNamedTenant(call.getTenant)},
			http.MethodPut:    {access.Admin, ofNamedTenant(call.putTenant)},
			http.MethodDelete: {access.Admin, ofNode(a.deleteTenant)},
		},

		"/v1/cluster":        {http.MethodGet: {access.Read, ofNode(a.getCluster)}},
		"/v1/cluster/join":   {http.MethodPost: {access.Admin, ofNode(a.joinCluster)}},
		"/v1/cluster/leave":  {http.MethodPost: {access.Admin, ofNode(a.leave(false))}},
		"/v1/cluster/drain":  {http.MethodPost: {access.Admin, ofNode(a.leave(true))}},
		"/v1/cluster/forget": {http.MethodPost: {access.Admin, ofNode(a.removeMember)}},

		"/v1/overview": {http.MethodGet: {access.Read, ofNode(a.getOverview)}},
		"/v1/logs":     {http.MethodGet: {access.Admin, ofNode(a.getLogs)}},

		"/v1/store/backup": {http.MethodGet: {access.Admin, ofNode(a.getBackup)}},

		"/v1/coherence":      {http.MethodPost: {access.Admin, ofNode(a.startCheck)}},
		"/v1/coherence/{id}": {http.MethodGet: {access.Read, ofNode(a.getCheck)}},

		"/v1/keyring":         {http.MethodGet: {access.Admin, ofNode(a.getKeyring)}},
		"/v1/keyring/install": {http.MethodPost: {access.Admin, ofNode(a.installSecret)}},
		"/v1/keyring/use":     {http.MethodPost: {access.Admin, ofNode(a.stepKeyring(keyring.Use))}},
		"/v1/keyring/remove":  {http.MethodPost: {access.Admin, ofNode(a.stepKeyring(keyring.Remove))}},

		"/debug/pprof/{name}": {http.MethodGet: {access.Admin, ofNode(getProfile)}},

		"/metrics": {http.MethodGet: {access.Metrics, ofNode(a.Metrics.ServeHTTP)}},
	}
}

// healthResources returns the health checks, which every listener serves.
func (a *API) healthResources() resources {
	return resources{
		"/healthz": {http.MethodGet: {access.Anyone, ofNode(a.healthz)}},
		"/readyz":  {http.MethodGet: {access.Anyone, ofNode(a.readyz)}},
	}
}

// Public returns the handler for the --http listener. The request's host selects the tenant.
func (a *API) Public() http.Handler { return a.front(a.PublicHosts, a.byHost, a.tenantResources()) }

// Admin returns the handler for the --admin listener, which serves everything in Public plus the operator endpoints.
// The Klatch-Tenant header selects the tenant.
func (a *API) Admin() http.Handler {
	return a.front(a.AdminHosts, a.byHeader, a.tenantResources(), a.adminResources())
}

// front returns a listener's handler, which validates each request and routes it to its operation.
func (a *API) front(hosts func(string) bool, find finder, served ...resources) http.Handler {
	mux := http.NewServeMux()
	for _, part := range served {
		for pattern, methods := range part {
			mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) { a.serve(methods, find, w, r) })
		}
	}
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) { problem.NotFound(r.URL.Path).Write(w) })
	mux.HandleFunc("GET /{$}", a.getIndex(served))
	mux.HandleFunc("GET /docs/{name...}", getDocument)

	sameOrigin := http.NewCrossOriginProtection() // rejects cross-origin browser requests
	sameOrigin.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		problem.CrossOrigin().Write(w)
	}))
	inner := sameOrigin.Handler(mux)
	if hosts != nil {
		inner = inbound.LocalOnly(hosts, inner)
	}
	return readable.Handler(a.withHealth(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r, cancel := within(w, r, requestTimeout)
		defer cancel()
		inner.ServeHTTP(w, r)
	})))
}

// clientKey is the context key for the request's original, deadline-free context, which within needs in order to extend
// a deadline.
type clientKey struct{}

// within returns r with a timeout of most, replacing any deadline set by an earlier call.
func within(w http.ResponseWriter, r *http.Request, most time.Duration) (*http.Request, context.CancelFunc) {
	client, again := r.Context().Value(clientKey{}).(context.Context)
	if !again {
		client = r.Context()
	}
	// Bound the body read too, in case the client is slow. Some test connections do not support deadlines; their
	// requests end when the connection closes.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(most))
	ctx, cancel := context.WithTimeout(context.WithValue(client, clientKey{}, client), most)
	return r.WithContext(ctx), cancel
}

// withHealth serves /healthz and /readyz without authentication and passes other requests to next. While the store is
// unavailable, it sets "Klatch-Degraded: store" on every response.
func (a *API) withHealth(next http.Handler) http.Handler {
	probes := a.healthResources()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.Problems.Has(health.StoreDown) { // other problems do not affect the response
			w.Header().Set("Klatch-Degraded", "store")
		}
		if _, err := url.ParseQuery(r.URL.RawQuery); err != nil {
			problem.MalformedQuery(err).Write(w) // net/http would ignore the malformed part
			return
		}
		if methods, ok := probes[r.URL.Path]; ok {
			a.serve(methods, nil, w, r)
			return
		}
		// HAProxy's "option httpchk" sends OPTIONS / by default.
		if r.Method == http.MethodOptions && r.URL.Path == "/" {
			a.readyz(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// WithProbes serves /healthz and /readyz for load balancers and passes other requests to next. The listener is public,
// so the responses have no body. OPTIONS / without a Host header is an alias for /readyz: HAProxy's "option httpchk"
// sends it, and application clients never do.
func (a *API) WithProbes(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path := r.URL.Path
		if r.Method == http.MethodOptions && path == "/" && r.Host == "" {
			path = "/readyz"
		}
		switch path {
		case "/healthz":
		case "/readyz":
			if ready, _ := a.Node.Ready(); !ready {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		default:
			next.ServeHTTP(w, r)
		}
	})
}
