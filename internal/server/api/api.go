// Package api is the HTTP API of a node. Requests and answers are JSON, and errors are problem documents. docs/openapi.yaml
// describes the API.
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

// requestTimeout limits one request. The time in which the request waits for a lock does not count.
const requestTimeout = 10 * time.Second

// Node is the part of a node that the API uses.
type Node interface {
	Name() string
	// Ready reports whether load balancers should send requests to this node. state is the name of the node's state.
	Ready() (ready bool, state string)
	// Drain makes the node leave the cluster. It returns at once. If waitForBalancers is true, the node first goes on serving
	// requests, until load balancers have noticed that it is not ready.
	Drain(waitForBalancers bool)
	// DescribeStore says where the data is, and which failures it survives. It returns an empty text if the store does not tell.
	DescribeStore(ctx context.Context) string
}

// Membership is the part of the cluster that the API uses.
type Membership interface {
	Members() []cluster.Member
	Join(ctx context.Context, addresses ...string) (int, error)
	Forget(ctx context.Context, name string) error
}

// Options configure an [API]. All fields are required, except PublicHosts and AdminHosts.
type Options struct {
	Tenants    Tenants
	Registry   Registry // changes tenants
	Events     *events.Log
	Purges     *purge.Register
	Keys       *keyring.Rotation
	Checker    *coherence.Checker
	Node       Node
	Problems   *health.Problems
	Membership Membership
	// Announce sends an event to all clients that follow one of the URLs. If user is not empty, clients that follow this
	// user get the event too.
	Announce func(space string, urls []string, user string)
	Guard    *access.Guard
	// PublicHosts and AdminHosts report whether requests to a listener may name this host. They protect listeners without tokens:
	// see inbound.LocalOnly. If the function is nil, the listener accepts every host.
	PublicHosts, AdminHosts func(host string) bool

	// Backup writes a copy of all records of the store.
	Backup func(ctx context.Context, out io.Writer) error

	// Overview returns the body of the answer to GET /v1/overview.
	Overview func(ctx context.Context) any
	Logs     cluster.Peers

	Metrics http.Handler // answers GET /metrics on the admin listener
	Logger  *zap.Logger
}

// API serves the public and the admin listener of one node.
type API struct {
	Options
	running sync.Map // the keys of the operations that this node is applying now: see applyOnce
}

// New returns the API of a node.
func New(opts Options) *API { return &API{Options: opts} }

// resources maps path patterns to the resources of a listener.
type resources map[string]methods

// methods maps HTTP methods to the operations of one resource.
type methods map[string]operation

// operation is one method of a resource.
type operation struct {
	scope  access.Scope // the scope that callers need
	handle handler
}

// tenantResources returns the resources that each tenant has.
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

// byPath is for handlers whose resource is named by the path of the request.
func byPath(handle ofTenant) ofTenant { return handle }

// sessionResources returns the resources of one session. path is their common path. Each handler is wrapped by the function find,
// which finds the id of the session in the request.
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

// adminResources returns the resources that only the admin listener has.
func (a *API) adminResources() resources {
	return resources{
		"/v1/stamps": {
			http.MethodGet:  {access.Read, ofTenant(tenantAPI.getStamps)},
			http.MethodPost: {access.Write, repeatable(byPath, tenantAPI.raiseStamps)},
		},

		"/v1/tenants": {http.MethodGet: {access.Read, ofNode(a.getTenants)}, http.MethodPut: {access.Admin, ofNode(a.putTenants)}},
		"/v1/tenants/{name}": {
			http.MethodGet:    {access.Read, ofNamedTenant(call.getTenant)},
			http.MethodPut:    {access.Admin, ofNamedTenant(call.putTenant)},
			http.MethodDelete: {access.Admin, ofNode(a.deleteTenant)},
		},

		"/v1/cluster":        {http.MethodGet: {access.Read, ofNode(a.getCluster)}},
		"/v1/cluster/join":   {http.MethodPost: {access.Admin, ofNode(a.joinCluster)}},
		"/v1/cluster/leave":  {http.MethodPost: {access.Admin, ofNode(a.leave(false))}},
		"/v1/cluster/drain":  {http.MethodPost: {access.Admin, ofNode(a.leave(true))}},
		"/v1/cluster/forget": {http.MethodPost: {access.Admin, ofNode(a.forgetMember)}},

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

// healthResources returns the resources that every listener has.
func (a *API) healthResources() resources {
	return resources{
		"/healthz": {http.MethodGet: {access.Anyone, ofNode(a.healthz)}},
		"/readyz":  {http.MethodGet: {access.Anyone, ofNode(a.readyz)}},
	}
}

// Public returns the handler for the listener --http. It selects the tenant by the host of the request.
func (a *API) Public() http.Handler { return a.front(a.PublicHosts, a.byHost, a.tenantResources()) }

// Admin returns the handler for the listener --admin. It has all resources of Public, and also the resources for operators. It
// selects the tenant by the header Klatch-Tenant.
func (a *API) Admin() http.Handler {
	return a.front(a.AdminHosts, a.byHeader, a.tenantResources(), a.adminResources())
}

// front returns the handler for a listener. The handler checks each request, and then calls the operation of the requested
// resource.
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

	sameOrigin := http.NewCrossOriginProtection() // refuses calls from web pages of other sites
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

// clientKey is the key of a context value: the original context of the request, which has no deadline. The function within needs
// the original context to replace a deadline by a later one.
type clientKey struct{}

// within returns the request with a new deadline: now plus most. The new deadline replaces the deadline from an earlier call of
// within.
func within(w http.ResponseWriter, r *http.Request, most time.Duration) (*http.Request, context.CancelFunc) {
	client, again := r.Context().Value(clientKey{}).(context.Context)
	if !again {
		client = r.Context()
	}
	// A client may send its body slowly, so reading the body needs a deadline too. Some connections in tests do not support
	// deadlines. A request on such a connection ends when the connection is closed.
	_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(most))
	ctx, cancel := context.WithTimeout(context.WithValue(client, clientKey{}, client), most)
	return r.WithContext(ctx), cancel
}

// withHealth serves /healthz and /readyz without a token, and passes all other requests to next. While the store does not answer,
// it adds the header Klatch-Degraded: store to each answer.
func (a *API) withHealth(next http.Handler) http.Handler {
	probes := a.healthResources()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.Problems.Has(health.StoreDown) { // other problems do not affect the answer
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
		if r.Method == http.MethodOptions && r.URL.Path == "/" { // HAProxy's option httpchk sends it, unless it names another request
			a.readyz(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// WithProbes serves /healthz and /readyz for load balancers, and passes all other requests to next. Anyone may reach this
// listener, so the answers have a status but no body. OPTIONS / without a host is the same as /readyz: HAProxy's option httpchk
// sends it, and no client of an application does.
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
