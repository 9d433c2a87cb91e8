package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/appcache"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/http/inbound"
	"klatch/internal/node"
	"klatch/internal/purge"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessionhttp"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
	"klatch/store/embedding"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fakeNode struct {
	state   proto.NodeState
	drained chan bool
	result  error // of its shutdown
	holders []embedding.Member
}

func (n *fakeNode) Name() string          { return "n1" }
func (n *fakeNode) ReadyAsFallback() bool { return n.state == proto.Ready }

func (n *fakeNode) Ready() (bool, string) {
	return n.state == proto.Ready, n.state.String()
}
func (n *fakeNode) Drain(waitForBalancers bool)          { n.drained <- waitForBalancers }
func (n *fakeNode) AfterStop(report func(error))         { report(n.result) }
func (n *fakeNode) StoreMembers() []embedding.Member     { return n.holders }
func (n *fakeNode) DescribeStore(context.Context) string { return "The data is on n1." }

type members struct{ cluster.Caller }

func (members) Members() []cluster.Member {
	return []cluster.Member{
		{Name: "n1", Address: "127.0.0.1:1", Meta: proto.NodeMeta{State: proto.Ready}, Self: true, Alive: true},
		{Name: "n2", Address: "127.0.0.1:2", Meta: proto.NodeMeta{State: proto.Ready}},
	}
}
func (members) RemoveMember(_ context.Context, name string) error {
	switch name {
	case "n1":
		return cluster.ErrAlive
	case "n9":
		return cluster.ErrUnreachable
	case "n8":
		return &store.RefusedError{Reason: "the store has no quorum"}
	case "typo":
		return cluster.ErrNotMissed
	default:
		return nil
	}
}

func (members) Join(_ context.Context, addresses ...string) (int, error) {
	if addresses[0] == "dead:1" {
		return 0, cluster.ErrUnreachable
	}
	return len(addresses), nil
}

type rig struct {
	t        *testing.T
	node     *fakeNode
	problems *health.Problems
	store    store.Store
	engine   *record.Engine
	manager  *sessiondb.Manager
	tenant   *Tenant
	api      *API
	server   *httptest.Server
	client   *http.Client // see useSocket

	announced []string // one entry per announce call: the URLs and the user
}

func (r *rig) announce(_ string, urls []string, user string) {
	r.announced = append(r.announced, strings.Join(append(urls, user), " "))
}

func newRig(t *testing.T) *rig {
	t.Helper()
	records := memory.New(memory.Options{})
	t.Cleanup(func() {
		if err := records.Close(); err != nil {
			t.Error(err)
		}
	})
	return newRigOn(t, records, 1)
}

// newRigOn returns another node on the given store. Each node needs a distinct writer ID.
func newRigOn(t *testing.T, records store.Store, writer uint64) *rig {
	t.Helper()
	r := &rig{t: t, node: &fakeNode{state: proto.Ready, drained: make(chan bool, 1)},
		problems: health.New(zap.NewNop()), store: records}
	var err error
	engine := record.New(record.Options{Store: r.store, Publisher: fake.Publisher{}, Node: "n1", Writer: writer})
	r.engine = engine
	r.manager, err = sessiondb.New(sessiondb.Options{Records: engine, Settings: sessiondb.Settings{MaxBytes: 64 << 10}})
	if err != nil {
		t.Fatal(err)
	}
	register := purge.New(engine, purge.Options{})
	t.Cleanup(register.Close)
	documents, err := document.New(document.Options{Records: engine, Tenant: proto.DefaultTenant, MaxBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(documents.Close)
	served := only{&Tenant{Policy: sessionhttp.WithDefaults(sessionhttp.Policy{}), Space: proto.DefaultTenant,
		Sessions: *r.manager, Documents: documents}}
	r.tenant = served.Tenant
	registry := tenant.New(tenant.Options[Tenant]{
		Records: record.Options{Store: r.store, Publisher: fake.Publisher{}, Writer: 1},
		Make:    func(*tenant.Site[Tenant]) Tenant { return Tenant{} },
	})
	t.Cleanup(registry.Close)
	r.api = New(Options{Topology: alone{}, Metrics: http.NotFoundHandler(), Service: &admin.Service{
		Tenants: served, Registry: registry, Events: events.New(proto.Sender{Node: "n1", Incarnation: 1}, time.Now),
		Purges: register, Announce: r.announce, Node: r.node, Problems: r.problems, Cluster: members{},
		ApplicationCaches: noCaches{},
		Guard:             access.NewGuard(zap.NewNop()), Logger: zap.NewNop(),
	}})
	t.Cleanup(func() { r.manager.Close() })
	t.Cleanup(func() {
		if err := r.api.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	r.server = netsim.NewServer(t, r.api.Admin(inbound.Check))
	r.client = r.server.Client()
	return r
}

type testResponse struct {
	status int
	header http.Header
	text   string
	body   map[string]any
}

// do sends a request. Each header has the form "Name: value".
func (r *rig) do(method, path, body string, headers ...string) testResponse {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), method, r.server.URL+path, strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		request.Header.Add(name, value)
	}
	response, err := r.client.Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		r.t.Fatal(err)
	}
	a := testResponse{status: response.StatusCode, header: response.Header, text: string(text)}
	decoder := json.NewDecoder(strings.NewReader(a.text))
	decoder.UseNumber()
	_ = decoder.Decode(&a.body) // a.body stays empty for a non-JSON response
	return a
}

// open sends a GET, and leaves its response unread.
func (r *rig) open(path string) *http.Response {
	r.t.Helper()
	request, err := http.NewRequestWithContext(r.t.Context(), http.MethodGet, r.server.URL+path, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	request.Header.Set("Klatch-Client", "test")
	response, err := r.server.Client().Do(request)
	if err != nil {
		r.t.Fatal(err)
	}
	return response
}

// expect sends a request and checks the response status.
func (r *rig) expect(status int, method, path, body string, headers ...string) testResponse {
	r.t.Helper()
	a := r.do(method, path, body, headers...)
	if a.status != status {
		r.t.Fatalf("%s %s %.80s: status %d, want %d: %s", method, path, body, a.status, status, a.text)
	}
	return a
}

func (r *rig) expectProblem(status int, name, method, path, body string, headers ...string) testResponse {
	r.t.Helper()
	a := r.expect(status, method, path, body, headers...)
	if a.body["type"] != "urn:klatch:error:"+name || a.header.Get("Content-Type") != "application/problem+json" {
		r.t.Errorf("%s %s %.80s = %s, want problem %s", method, path, body, a.text, name)
	}
	for _, member := range []string{"title", "status", "detail"} {
		if a.body[member] == nil || a.body[member] == "" {
			r.t.Errorf("%s %s %.80s: the problem document lacks %q: %s", method, path, body, member, a.text)
		}
	}
	return a
}

func (r *rig) create(body string) (path string, created testResponse) {
	r.t.Helper()
	created = r.expect(http.StatusCreated, http.MethodPost, "/v1/sessions", body)
	return created.header.Get("Location"), created
}

// only resolves every request to the same tenant.
type only struct{ *Tenant }

func (o only) ByHost(string) (*Tenant, error) { return o.Tenant, nil }
func (o only) ByName(string) (*Tenant, error) { return o.Tenant, nil }

// alone is the Topology of a healthy node without peers.
type alone struct{}

func (alone) ID() string           { return "1" }
func (alone) InSharedOutage() bool { return false }

func (alone) APIMembers(string) ([]node.APIMember, bool) {
	return []node.APIMember{{Name: "n1", ID: "1", Address: "127.0.0.1:7070"}}, true
}

type noCaches struct{ admin.ApplicationCaches }

func (noCaches) Status() (appcache.Role, []string) { return "", nil }
