package api

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestBadRequestsHaveNoEffect(t *testing.T) {
	r := newRig(t)
	path, created := r.create(`{"attributes":{"x":0}}`)
	big := strings.Repeat("b", 4*65<<10) // over the limit before compression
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
		{400, "bad-request", "POST", "/v1/sessions", `{"user":7}`, ""},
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
		{405, "method-not-allowed", "POST", path, ``, ""},
		{405, "method-not-allowed", "PUT", "/v1/sessions", ``, ""},
		{405, "method-not-allowed", "DELETE", "/readyz", ``, ""},
		{400, "bad-request", "POST", "/v1/cluster/join", `{"addresses":[]}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"soft":true}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"urls":["no/path"]}`, ""},
		{400, "bad-request", "POST", "/v1/purge", `{"tag":"a"}`, ""},
		{502, "join-failed", "POST", "/v1/cluster/join", `{"addresses":["dead:1"]}`, ""},
		{400, "bad-request", "POST", "/v1/cluster/remove", `{}`, ""},
		{409, "node-alive", "POST", "/v1/cluster/remove", `{"name":"n1"}`, ""},
		{404, "node-unknown", "POST", "/v1/cluster/remove", `{"name":"typo"}`, ""},
		{409, "removal-refused", "POST", "/v1/cluster/remove", `{"name":"n8"}`, ""},
		{503, "removal-incomplete", "POST", "/v1/cluster/remove", `{"name":"n9"}`, ""},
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

func TestUnknownParameterListsTheKnownOnes(t *testing.T) {
	r := newRig(t)
	for path, want := range map[string]string{
		"/v1/documents/a?x": `Query parameter "x" is unknown here. Known: consistency.`,
		"/v1/keyring?x":     `Query parameter "x" is unknown here. This request takes no parameters.`,
	} {
		got := r.expectProblem(http.StatusBadRequest, "bad-request", http.MethodGet, path, "").body["detail"]
		if got != want {
			t.Errorf("GET %s: detail = %q, want %q", path, got, want)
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
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodPost, "/v1/purge",
			`{"all":true}`),
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodPost, "/v1/sessions", `{}`),
		r.expectProblem(http.StatusServiceUnavailable, "store-unavailable", http.MethodGet, unknown, ""),
	} {
		if a.header.Get("Retry-After") == "" {
			t.Errorf("headers = %v, want Retry-After", a.header)
		}
	}
}
