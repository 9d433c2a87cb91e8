package api

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.yaml.in/yaml/v3"

	"klatch/cluster"
	"klatch/internal/cache/purge"
	"klatch/internal/document"
	"klatch/internal/events"
	"klatch/internal/record"
	"klatch/internal/server/access"
	"klatch/internal/session"
	"klatch/internal/telemetry/health"
	"klatch/internal/tenant"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type fakeNode struct {
	state   proto.NodeState
	drained chan bool
}

func (n *fakeNode) Name() string { return "n1" }
func (n *fakeNode) Ready() (bool, string) {
	return n.state == proto.Ready, n.state.String()
}
func (n *fakeNode) Drain(waitForBalancers bool)          { n.drained <- waitForBalancers }
func (n *fakeNode) DescribeStore(context.Context) string { return "The data is on n1." }

type members struct{}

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
	manager  *session.Manager
	api      *API
	server   *httptest.Server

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
	r.manager, err = session.New(session.Options{Records: engine, Settings: session.Settings{MaxBytes: 64 << 10}})
	if err != nil {
		t.Fatal(err)
	}
	register, err := purge.New(purge.Options{Store: r.store, Publisher: fake.Publisher{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(register.Close)
	documents, err := document.New(document.Options{Records: engine, Tenant: proto.DefaultTenant, MaxBytes: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(documents.Close)
	served := only{&Tenant{Middleware: session.NewMiddleware(session.MiddlewareOptions{}), Space: proto.DefaultTenant,
		Sessions: *r.manager, Documents: documents}}
	registry := tenant.New(tenant.Options[string]{
		Records: record.Options{Store: r.store, Publisher: fake.Publisher{}, Writer: 1},
		Make:    func(*tenant.Site[string]) string { return "" },
	})
	t.Cleanup(registry.Close)
	r.api = New(Options{
		Tenants: served, Registry: registry, Events: events.New(proto.Sender{Node: "n1", Incarnation: 1}, time.Now),
		Purges: register, Announce: r.announce, Node: r.node, Problems: r.problems, Membership: members{},
		Guard: access.NewGuard(zap.NewNop()), Metrics: http.NotFoundHandler(), Logger: zap.NewNop(),
	})
	t.Cleanup(func() { r.manager.Close() })
	r.server = netsim.NewServer(t, r.api.Admin())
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
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		request.Header.Add(name, value)
	}
	response, err := r.server.Client().Do(request)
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

func TestSessionLifecycle(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"cart":{"items":[1]}},"idle":"10m","absolute":3600,"principal":"ann"}`)
	if created.header.Get("ETag") != `"`+created.body["version"].(string)+`"` ||
		created.header.Get("Klatch-Node") != "n1" {
		t.Errorf("POST headers = %v, want the version as ETag and Klatch-Node n1", created.header)
	}
	if path != "/v1/sessions/"+created.body["id"].(string) {
		t.Errorf("Location = %q, want the path of the new session", path)
	}
	for member, want := range map[string]string{"idle": "10m", "absolute": "1h", "principal": "ann", "route": "n1"} {
		if created.body[member] != want {
			t.Errorf("%s is %v, want %s", member, created.body[member], want)
		}
	}
	for _, member := range []string{"created", "lastAccess"} {
		if _, err := time.Parse(time.RFC3339, created.body[member].(string)); err != nil {
			t.Errorf("%s is not an RFC 3339 time: %v", member, err)
		}
	}
	r.expect(http.StatusOK, http.MethodGet, path, "")
	r.expect(http.StatusOK, http.MethodHead, path, "")
	r.expect(http.StatusNotModified, http.MethodGet, path, "", "If-None-Match: "+created.header.Get("ETag"))
	r.expect(http.StatusOK, http.MethodGet, path+"?consistency=latest&passive=true", "")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "")
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodGet, path, "")
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPatch, path, `{"x":1}`)
}

func TestSessionDefaults(t *testing.T) {
	r := newRig(t)
	for _, body := range []string{`{}`, `{"idle":null,"attributes":null}`} {
		_, created := r.create(body)
		if created.body["idle"] != "30m" || created.body["absolute"] != "never" {
			t.Errorf("%s: idle %v, absolute %v; want 30m, never", body, created.body["idle"], created.body["absolute"])
		}
	}
}

func TestJSONSurvivesUnchanged(t *testing.T) {
	const attributes = `{"big":1234567890123456789012345678901234567890,"deep":{"a":[[[{"b":null}]]]},` +
		`"exp":1e400,"float":0.10,` +
		`"html":"<a href=\"x\">&</a>","minus":-0,"null":null,"text":"\u0000 \ud83d\ude00 ünïcode","":"empty name"}`
	r := newRig(t)
	path, _ := r.create(`{"attributes":` + attributes + `}`)
	check := func(step string) {
		t.Helper()
		var got, want struct{ Attributes map[string]json.RawMessage }
		if err := json.Unmarshal([]byte(r.expect(http.StatusOK, http.MethodGet, path, "").text), &got); err != nil {
			t.Fatal(err)
		}
		if err := json.Unmarshal([]byte(`{"attributes":`+attributes+`}`), &want); err != nil {
			t.Fatal(err)
		}
		if !maps.EqualFunc(got.Attributes, want.Attributes,
			func(a, b json.RawMessage) bool { return string(a) == string(b) }) {
			t.Errorf("%s: got %s, want %s", step, got.Attributes, want.Attributes)
		}
	}
	check("POST")
	r.expect(http.StatusOK, http.MethodPut, path, `{"other":1}`)
	r.expect(http.StatusOK, http.MethodPut, path, attributes)
	check("PUT")
}

func TestPatchImplementsMergePatch(t *testing.T) {
	// The test cases of RFC 7396, appendix A, each applied to the attribute "v".
	for _, c := range []struct{ before, patch, after string }{
		{`{"a":"b"}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"b"}`, `{"b":"c"}`, `{"a":"b","b":"c"}`},
		{`{"a":"b"}`, `{"a":null}`, `{}`},
		{`{"a":"b","b":"c"}`, `{"a":null}`, `{"b":"c"}`},
		{`{"a":["b"]}`, `{"a":"c"}`, `{"a":"c"}`},
		{`{"a":"c"}`, `{"a":["b"]}`, `{"a":["b"]}`},
		{`{"a":{"b":"c"}}`, `{"a":{"b":"d","c":null}}`, `{"a":{"b":"d"}}`},
		{`{"a":[{"b":"c"}]}`, `{"a":[1]}`, `{"a":[1]}`},
		{`["a","b"]`, `["c","d"]`, `["c","d"]`},
		{`{"a":"b"}`, `["c"]`, `["c"]`},
		{`{"a":"foo"}`, `"bar"`, `"bar"`},
		{`{"e":null}`, `{"a":1}`, `{"a":1,"e":null}`},
		{`[1,2]`, `{"a":"b","c":null}`, `{"a":"b"}`},
		{`{}`, `{"a":{"bb":{"ccc":null}}}`, `{"a":{"bb":{}}}`},
		{`{"n":1.0}`, `{"m":1e400}`, `{"m":1e400,"n":1.0}`},
	} {
		r := newRig(t)
		path, _ := r.create(`{"attributes":{"v":` + c.before + `,"w":1}}`)
		got := r.expect(http.StatusOK, http.MethodPatch, path, `{"v":`+c.patch+`,"w":null,"new":2}`).text
		if want := `"attributes":{"new":2,"v":` + c.after + `}`; !strings.Contains(got, want) {
			t.Errorf("%s patched by %s: got %s, want %s", c.before, c.patch, got, want)
		}
	}
}

func TestAddAndAppendAreAtomic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, requests = 8, 10
		first := newRig(t)
		nodes := []*rig{first, newRigOn(t, first.store, 2)} // the nodes exchange no invalidations
		path, _ := first.create(`{"attributes":{"visits":1,"cart":["pen"],"name":"ann"}}`)
		var all sync.WaitGroup
		for i := range callers {
			all.Go(func() {
				for range requests {
					for operation, body := range map[string]string{"add": `{"visits":1,"new":-1}`,
						"append": `{"cart":{"book":1}}`} {
						if a := nodes[i%2].do(http.MethodPost, path+"/"+operation, body); a.status != http.StatusOK {
							t.Errorf("POST %s = %s, want status 200", operation, a.text)
						}
					}
				}
			})
		}
		all.Wait()
		got := first.expect(http.StatusOK, http.MethodGet, path+"?consistency=latest", "").text
		cart := `["pen"` + strings.Repeat(`,{"book":1}`, callers*requests) + "]"
		want := `"attributes":{"cart":` + cart + `,"name":"ann","new":-80,"visits":81}`
		if !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestAddAndAppendRejectInvalidInput(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{"attributes":{"n":1}}`)
	for _, body := range []string{`{"n":1.5}`, `{"n":"1"}`, `{"n":null}`, `{"n":9223372036854775808}`, `[1]`, ``} {
		r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodPost, path+"/add", body)
	}
	large := `{"cart":"` + strings.Repeat("x", 40<<10) + `"}`
	r.expect(http.StatusOK, http.MethodPost, path+"/append", large)
	r.expectProblem(http.StatusRequestEntityTooLarge, "too-large", http.MethodPost, path+"/append", large)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodPost,
		"/v1/sessions/"+strings.Repeat("x", 27)+"/add", `{"n":1}`)
}

func TestIfMatch(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"x":0}}`)
	first := created.header.Get("ETag")
	second := r.expect(http.StatusOK, http.MethodPatch, path, `{"x":1}`, "If-Match: "+first).header.Get("ETag")
	for _, condition := range []string{first, `"1"`, `"9223372036854775807"`, `"abc"`, `W/` + second,
		`"0` + second[1:]} {
		for _, method := range []string{http.MethodPatch, http.MethodPut} {
			a := r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", method, path, `{"x":2}`,
				"If-Match: "+condition)
			if `"`+fmt.Sprint(a.body["currentVersion"])+`"` != second {
				t.Errorf("currentVersion %v, want %s", a.body["currentVersion"], second)
			}
		}
	}
	r.expect(http.StatusOK, http.MethodPut, path, `{"x":2}`, "If-Match: *")
	for _, malformed := range []string{`"1", "2"`, "1", `"1`, " "} {
		for _, method := range []string{http.MethodPatch, http.MethodPut, http.MethodDelete} {
			r.expectProblem(http.StatusBadRequest, "bad-request", method, path, `{"x":2}`, "If-Match: "+malformed)
		}
	}
	r.expectProblem(http.StatusPreconditionFailed, "precondition-failed", http.MethodDelete, path, "",
		"If-Match: "+second)
	current := r.expect(http.StatusOK, http.MethodGet, path, "").header.Get("ETag")
	r.expect(http.StatusNoContent, http.MethodDelete, path, "", "If-Match: "+current)
	r.expectProblem(http.StatusNotFound, "session-gone", http.MethodDelete, path, "", "If-Match: "+current)
}

func TestBadRequestsHaveNoEffect(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"x":0}}`)
	big := strings.Repeat("b", 70<<10)
	for _, c := range []struct {
		status           int
		name             string
		method, at, body string
		header           string
	}{
		{400, "bad-request", "POST", "/v1/sessions", ``, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{} {}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `[]`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `null`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":1e-10}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":"2400000h"}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"absolute":"2562047h"}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"attributes":{"\ud800":1,"\ud801":2}}`, ""},
		{400, "bad-request", "POST", "/v1/sessions?idle=5m", `{}`, ""},
		{400, "bad-request", "PATCH", path, `{"v":` + strings.Repeat(`{"a":`, 70) + `1` + strings.Repeat(`}`, 70) + `}`,
			""},
		{400, "bad-request", "POST", "/v1/sessions", `{"attributes":[1]}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idel":"5m"}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":"soon"}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":-1}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":1e300}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"idle":"1ms"}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", `{"principal":7}`, ""},
		{400, "bad-request", "POST", "/v1/sessions", "{\"attributes\":{\"x\":\"\xff\"}}", ""},
		{413, "too-large", "POST", "/v1/sessions", `{"attributes":{"x":"` + big + `"}}`, ""},
		{413, "too-large", "PATCH", path, `{"x":"` + big + `"}`, ""},
		{400, "bad-request", "PATCH", path, `null`, ""},
		{400, "bad-request", "PATCH", path, `7`, ""},
		{400, "bad-request", "PUT", path, `null`, ""},
		{400, "bad-request", "PUT", path + "?conflict=maybe", `{}`, ""},
		{400, "bad-request", "GET", path + "?consistency=eventual", ``, ""},
		{400, "bad-request", "GET", path + "?passive=perhaps", ``, ""},
		{400, "bad-request", "GET", path + "?consistencey=latest", ``, ""},
		{400, "bad-request", "GET", path + "?consistency=latest;x", ``, ""},
		{400, "bad-request", "GET", path + "?conflict=strict", ``, ""},
		{400, "bad-request", "GET", path, ``, "Klatch-After: yesterday"},
		{404, "session-gone", "GET", "/v1/sessions/short", ``, ""},
		{404, "session-gone", "GET", "/v1/sessions/" + strings.Repeat("a", 27), ``, ""},
		{404, "not-found", "GET", "/v1/nothing", ``, ""},
		{404, "not-found", "GET", "/nothing", ``, ""},
		{404, "not-found", "GET", "/docs/docs.go", ``, ""},
		{405, "method-not-allowed", "POST", path, ``, ""},
		{405, "method-not-allowed", "GET", "/v1/sessions", ``, ""},
		{405, "method-not-allowed", "DELETE", "/readyz", ``, ""},
		{400, "bad-request", "POST", "/v1/cluster/join", `{"addresses":[]}`, ""},
		{400, "bad-request", "POST", "/v1/stamps", `{}`, ""},
		{400, "bad-request", "POST", "/v1/stamps", `{"scopes":["a"],"all":true}`, ""},
		{400, "bad-request", "POST", "/v1/stamps", `{"scopes":["a",""]}`, ""},
		{400, "bad-request", "POST", "/v1/stamps", `{"scopes":["` + strings.Repeat("a", 129) + `"]}`, ""},
		{400, "bad-request", "GET", "/v1/stamps?fetched=yesterday", ``, ""},
		{400, "bad-request", "POST", "/v1/purge", `{}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"soft":true}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"urls":["no/path"]}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"tag":"a"}`, ""},
		{400, "bad-request", "GET", "/v1/stamps?scope=a", ``, ""},
		{502, "join-failed", "POST", "/v1/cluster/join", `{"addresses":["dead:1"]}`, ""},
		{400, "bad-request", "POST", "/v1/cluster/forget", `{}`, ""},
		{409, "node-alive", "POST", "/v1/cluster/forget", `{"name":"n1"}`, ""},
		{404, "node-not-missed", "POST", "/v1/cluster/forget", `{"name":"typo"}`, ""},
		{409, "removal-refused", "POST", "/v1/cluster/forget", `{"name":"n8"}`, ""},
		{503, "not-forgotten", "POST", "/v1/cluster/forget", `{"name":"n9"}`, ""},
		{400, "bad-request", "POST", "/v1/keyring/install", `{"secret":"c2hvcnQ="}`, ""},
		{400, "bad-request", "POST", "/v1/keyring/use", `{"key":"c2hvcnQ="}`, ""},
		{403, "cross-origin", "POST", "/v1/cluster/drain", ``, "Sec-Fetch-Site: cross-site"},
	} {
		var headers []string
		if c.header != "" {
			headers = []string{c.header}
		}
		r.expectProblem(c.status, c.name, c.method, c.at, c.body, headers...)
	}
	if now := r.expect(http.StatusOK, http.MethodGet, path, ""); now.body["version"] != created.body["version"] {
		t.Errorf("a refused request changed the session: %s", now.text)
	}
}

func TestKlatchAfterAcceptsAnyVersion(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	for _, after := range []string{"0", "1", created.body["version"].(string), "9223372036854775807"} {
		r.expect(http.StatusOK, http.MethodGet, path, "", "Klatch-After: "+after)
	}
}

func TestPassiveWriteKeepsLastAccess(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	for _, c := range []struct{ method, query string }{{http.MethodPatch, "?passive"},
		{http.MethodPut, "?passive=true"}} {
		got := r.expect(http.StatusOK, c.method, path+c.query, `{"x":"`+c.method+`"}`)
		if got.body["lastAccess"] != created.body["lastAccess"] {
			t.Errorf("%s moved lastAccess from %v to %v", c.method, created.body["lastAccess"], got.body["lastAccess"])
		}
	}
}

func TestGetSessionReportsCorruption(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{}`)
	key := proto.NewKey(proto.DefaultTenant, proto.KindSession, created.body["id"].(string))
	if _, err := r.store.Put(t.Context(), key, []byte{1}, store.PutOptions{TTL: time.Hour}); err != nil {
		t.Fatal(err)
	}
	r.expectProblem(http.StatusInternalServerError, "session-corrupt", http.MethodGet, path+"?consistency=latest", "")
}

func TestStoreFailureReturns503WithRetryAfter(t *testing.T) {
	r := newRig(t)
	if err := r.store.(*memory.Store).Close(); err != nil {
		t.Fatal(err)
	}
	unknown := "/v1/sessions/" + strings.Repeat("a", 27)
	for _, a := range []testResponse{
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodPost, "/v1/stamps",
			`{"all":true}`),
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodGet, "/v1/stamps", ""),
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodPost, "/v1/sessions", `{}`),
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodGet, unknown, ""),
	} {
		if a.header.Get("Retry-After") == "" {
			t.Errorf("headers = %v, want Retry-After", a.header)
		}
	}
}

func TestReadiness(t *testing.T) {
	r := newRig(t)
	r.expect(http.StatusOK, http.MethodGet, "/readyz", "")
	r.node.state = proto.Draining
	if a := r.expect(http.StatusServiceUnavailable, http.MethodGet, "/readyz", ""); a.body["state"] != "draining" {
		t.Errorf("GET /readyz = %s, want state draining", a.text)
	}
	r.expect(http.StatusOK, http.MethodGet, "/healthz", "")
}

// With a bare "option httpchk", HAProxy's health check is OPTIONS / without a Host header.
func TestReadinessServesHAProxyDefaultCheck(t *testing.T) {
	r := newRig(t)
	own := New(Options{Node: r.node}).WithProbes(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusTeapot)
	}))
	for _, c := range []struct {
		state      proto.NodeState
		host       string
		api, other int
	}{
		{proto.Ready, "", http.StatusOK, http.StatusOK},
		{proto.Draining, "", http.StatusServiceUnavailable, http.StatusServiceUnavailable},
		{proto.Draining, "shop.example", http.StatusServiceUnavailable, http.StatusTeapot}, // passed to the application
	} {
		r.node.state = c.state
		r.expect(c.api, http.MethodOptions, "/", "")
		request, resp := httptest.NewRequest(http.MethodOptions, "/", nil), httptest.NewRecorder()
		request.Host = c.host
		own.ServeHTTP(resp, request)
		if resp.Code != c.other {
			t.Errorf("%s, host %q: status %d, want %d", c.state, c.host, resp.Code, c.other)
		}
	}
}

func TestReadinessReportsDegradedStore(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	r.problems.Set(health.StoreDown, "it is off")
	a := r.expect(http.StatusOK, http.MethodGet, "/readyz", "")
	if !strings.Contains(a.text, `"name":"store-down","text":"it is off"`) {
		t.Errorf("GET /readyz = %s, want problem store-down", a.text)
	}
	if a := r.expect(http.StatusOK, http.MethodGet, path, ""); a.header.Get("Klatch-Degraded") != "store" {
		t.Errorf("headers = %v, want Klatch-Degraded: store", a.header)
	}
}

func TestOpenAPIMatchesRoutes(t *testing.T) {
	text, err := os.ReadFile("../../../docs/openapi.yaml")
	if err != nil {
		t.Fatal(err)
	}
	type operation struct {
		Security []map[string][]string
	}
	var document struct {
		Paths map[string]map[string]yaml.Node
	}
	if err := yaml.Unmarshal(text, &document); err != nil {
		t.Fatal(err)
	}
	var documented, served []string
	for path, operations := range document.Paths {
		for method, node := range operations {
			if method == "parameters" || method == "description" {
				continue
			}
			var o operation
			if err := node.Decode(&o); err != nil {
				t.Fatal(err)
			}
			scope := ""
			if len(o.Security) > 0 {
				scope = strings.Join(o.Security[0]["token"], " ")
			}
			documented = append(documented, strings.ToUpper(method)+" "+path+" "+scope)
		}
	}
	for _, part := range []routes{tenantRoutes(), adminRoutes(), healthRoutes()} {
		for pattern, o := range part {
			scope := o.scope.String()
			if o.scope == access.Anyone {
				scope = ""
			}
			served = append(served, pattern+" "+scope)
		}
	}
	slices.Sort(documented)
	slices.Sort(served)
	if !slices.Equal(documented, served) {
		t.Errorf("documented:\n%s\nserved:\n%s", strings.Join(documented, "\n"), strings.Join(served, "\n"))
	}
}

// only resolves every request to the same tenant.
type only struct{ *Tenant }

func (o only) ByHost(string) (*Tenant, error) { return o.Tenant, nil }
func (o only) ByName(string) (*Tenant, error) { return o.Tenant, nil }
