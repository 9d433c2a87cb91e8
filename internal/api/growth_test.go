//go:build !race

package api

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
)

const sampleToken = "a-remember-token-of-bob"

// samples has valid request bodies for each route. A group in angle brackets can repeat, with # standing for its
// number. The routes below /v1/session use the samples of /v1/sessions/{id}.
var samples = map[string][]string{
	"POST /v1/sessions":        {`{"attributes":{<"a#":1>}}`, `{"user":"bob"}`},
	"GET /v1/sessions/{id}":    {""},
	"PATCH /v1/sessions/{id}":  {`{<"a#":2>}`, `{<"a#":null>}`, `{"new":{<"a#":{}>}}`},
	"PUT /v1/sessions/{id}":    {`{<"b#":2>}`, `{"a":[<"#">]}`},
	"DELETE /v1/sessions/{id}": {""},
	"POST /v1/sessions/{id}/save": {
		`{"attributes":{<"a#":2>}}`, `{"delete":[<"a#">]}`, `{"delete":[<["a1","#"]>]}`, `{"merge":{"a":{<"#":1>}}}`,
	},
	"POST /v1/sessions/{id}/add":    {`{<"a#":1>}`},
	"POST /v1/sessions/{id}/append": {`{<"a#":1>}`},
	"POST /v1/sessions/{id}/lock":   {""},
	"PUT /v1/sessions/{id}/lock":    {""},
	"DELETE /v1/sessions/{id}/lock": {""},
	"DELETE /v1/session/turn":       {""},
	"POST /v1/sessions/{id}/rotate": {`{"user":"bob"}`},

	"PUT /v1/sessions/{id}/remember": {
		`{"token":"another-` + sampleToken + `","idle":"1h"}`, `{"token":"` + sampleToken + `"}`,
	},
	"GET /v1/remember":    {""},
	"DELETE /v1/remember": {""},

	"GET /v1/sessions":  {""},
	"GET /v1/users":     {""},
	"GET /v1/documents": {""},

	"GET /v1/users/{name}/sessions":    {""},
	"DELETE /v1/users/{name}/sessions": {""},

	"DELETE /v1/applications/{name}/sessions": {""},

	"POST /v1/listeners/{name}/claims":             {""},
	"DELETE /v1/listeners/{name}/claims/{receipt}": {""},

	"GET /v1/documents/{id}":    {""},
	"PUT /v1/documents/{id}":    {"<#>"},
	"DELETE /v1/documents/{id}": {""},
	"POST /v1/transactions": {
		`{"writes":[<{"document":"d#","json":1}>]}`, `{"writes":[{"document":"d","json":[<"#">]}]}`,
	},

	"GET /v1/events": {""},
	"POST /v1/purge": {`{"urls":[<"/#">]}`, `{"tags":[<"#">]}`},

	"GET /v1/tenants":           {""},
	"PUT /v1/tenants":           {`{"tenants":[<{"name":"n#","hosts":["n#.test"]}>]}`},
	"GET /v1/tenants/{name}":    {""},
	"PUT /v1/tenants/{name}":    {`{"hosts":[<"n#.test">]}`},
	"DELETE /v1/tenants/{name}": {""},

	"DELETE /v1/tenants/{name}/sessions": {""},

	"GET /v1/cluster":         {""},
	"POST /v1/cluster/join":   {`{"addresses":[<"n#:1">]}`},
	"POST /v1/cluster/drain":  {""},
	"POST /v1/cluster/remove": {`{"name":"n2"}`},
	"GET /healthz":            {""},
	"GET /v1/members":         {""},
	"GET /readyz":             {""},
}

// needNode lists the routes that need a whole node. Each has an entry in the growth test in test/admin.
var needNode = []string{
	"GET /v1/overview", "GET /v1/cluster/timeline", "GET /v1/caches", "POST /v1/caches/purge", "GET /v1/conflicts",
	"GET /v1/keyring", "POST /v1/keyring/install", "POST /v1/keyring/use", "POST /v1/keyring/remove",
	"GET /debug/pprof/{name}", "GET /metrics", "GET /v1/store", "POST /v1/cluster/log-level",
	"POST /v1/application-caches/check", "POST /v1/application-caches/get", "POST /v1/application-caches/fill",
	"POST /v1/application-caches/put", "POST /v1/application-caches/invalidate", "POST /v1/application-caches/purge",
	"POST /v1/application-caches/inspect", "POST /v1/application-caches/delete",
}

// data is the size of the stored data: the number of unrelated records of each kind, the number of attributes in the
// session and document under test, and the number of other sessions of the same user.
type data struct{ records, attributes, devices int }

func TestRouteGrowth(t *testing.T) {
	testkit.Exhaustive(t)
	all := tenantRoutes()
	maps.Copy(all, adminRoutes())
	maps.Copy(all, healthRoutes())
	for _, route := range slices.Sorted(maps.Keys(all)) {
		bodies := samples[route]
		if all[route].byCookie {
			bodies = samples[strings.Replace(route, "/v1/session", "/v1/sessions/{id}", 1)]
		}
		if len(bodies) == 0 && !slices.Contains(needNode, route) {
			t.Errorf("%s has no entry in samples", route)
		}
		for i, body := range bodies {
			check := func(what string, n int, want growth.Order, at func(n int) (d data, repeats int)) {
				growth.Check(t, growth.Case{
					Name: route + " " + what, N: n, Want: want,
					Prepare: func(t *testing.T, s *fake.Store, n int) func() {
						d, repeats := at(n)
						return prepareRoute(newRigOn(t, s, 1), route, body, d, repeats)
					},
				})
			}
			// Recently changed tenants share one log record, which grows until it is compacted.
			ofTenants := strings.Contains(route, "/v1/tenants")
			if i == 0 {
				want := growth.Constant
				if ofTenants || strings.Contains(route, "/v1/applications/") { // the latter scans one page
					want = growth.Linear
				}
				check("records", 10, want, func(n int) (data, int) { return data{n, 1, 0}, 1 })
			}
			if strings.Contains(route, "/v1/users") || strings.Contains(body, "user") {
				check("devices", 20, growth.Linear, func(n int) (data, int) { return data{0, 1, n}, 1 })
			}
			switch {
			case strings.Contains(route, "/v1/session"), strings.Contains(route, "/v1/documents"):
				check("input and record", 200, growth.Linear, func(n int) (data, int) { return data{0, n, 0}, n })
			case ofTenants:
				check("input", 10, growth.Linear, func(n int) (data, int) { return data{0, 1, 0}, n })
			case strings.Contains(body, "<"):
				check("input", 100, growth.Linear, func(n int) (data, int) { return data{0, 1, 0}, n })
			}
		}
	}
}

// prepareRoute stores data and returns a function that sends a request whose group is repeated n times.
func prepareRoute(r *rig, route, body string, d data, n int) func() {
	handler := r.api.Admin(nil)
	send := func(ctx context.Context, method, path, body string, header http.Header) *httptest.ResponseRecorder {
		request, w := httptest.NewRequestWithContext(ctx, method, path, strings.NewReader(body)), httptest.NewRecorder()
		maps.Copy(request.Header, header)
		handler.ServeHTTP(w, request)
		return w
	}
	must := func(method, path, body string) http.Header {
		w := send(r.t.Context(), method, path, body, nil)
		if w.Code >= http.StatusBadRequest {
			r.t.Fatalf("%s %s = %d %s, want success", method, path, w.Code, w.Body)
		}
		return w.Header()
	}
	for name := range strings.FieldsSeq(growth.Repeat("r#", " ", d.records)) {
		must("POST", "/v1/sessions", `{"listener":"bob","user":"`+name+`"}`)
		must("PUT", "/v1/documents/"+name, "1")
		if strings.Contains(route, "/v1/tenants") {
			must("PUT", "/v1/tenants/"+name, `{"hosts":["`+name+`.test"]}`)
		}
	}
	for range d.devices {
		must("POST", "/v1/sessions", `{"user":"bob"}`)
	}
	attributes := "{" + growth.Repeat(`"a#":1`, ",", d.attributes) + "}"
	must("PUT", "/v1/documents/bob", attributes)
	must("PUT", "/v1/tenants/bob", `{"hosts":["bob.test"]}`)
	remembers, user := strings.HasSuffix(route, "/remember"), ""
	if remembers {
		user = `"user":"bob",`
	}
	created := must("POST", "/v1/sessions", "{"+user+`"attributes":`+attributes+"}")
	cookie, _ := http.ParseSetCookie(created.Get(setCookieHeader))
	header := http.Header{sessionHeader: {cookie.Value}}
	if remembers {
		send(r.t.Context(), "PUT", rememberPath, `{"token":"`+sampleToken+`","idle":"1h"}`, header)
		header.Set(rememberHeader, sampleToken)
	}
	method, path, _ := strings.Cut(route, " ")
	if strings.HasSuffix(path, "/lock") && method != "POST" {
		header.Set(lockHeader, must("POST", created.Get("Location")+"/lock", "").Get(lockHeader))
	}
	if strings.HasSuffix(path, "/turn") {
		header.Set(actionHeader, "1 POST /cart")
		header.Set(turnHeader, ticketPrefix+"n1")
	}
	path = strings.NewReplacer("/v1/sessions/{id}", created.Get("Location"), "{id}", "bob", "{name}", "bob",
		"{receipt}", strings.Repeat("a", 27)+".1", "/v1/events", "/v1/events?topic=tenant").Replace(path)
	if slices.Contains(adminRoutes()[route].parameters, "cursor") {
		path += "?limit=5" // a full page at every size
	}
	body = growth.Expand(body, ",", n)
	return func() {
		ctx, cancel := context.WithTimeout(r.t.Context(), 5*time.Second) // ends an event stream
		defer cancel()
		// A repeated group may exceed a limit, which must be cheap too.
		if w := send(ctx, method, path, body, header); w.Code >= http.StatusBadRequest && n == 1 {
			r.t.Errorf("%s = %d %s, want success", route, w.Code, w.Body)
		}
	}
}
