//go:build !race

package admin

import (
	"context"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch"
	"klatch/internal/module"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/session"
)

// routeSample is a request to the admin listener: a method, a target and a body, separated by spaces. A group in angle
// brackets can repeat, with # standing for its number. ID is a session of the user bob; bob is also a document.
type routeSample struct {
	request string
	status  int
	records growth.Order // the complexity in the number of sessions, documents and tenants
}

// operatorSamples covers the API routes that need a whole node. The growth test of package api covers the others.
var operatorSamples = []routeSample{
	{`GET /v1/overview`, 200, growth.Constant},
	{`GET /v1/cluster/timeline`, 200, growth.Constant},
	{`GET /v1/conflicts`, 200, growth.Constant},
	{`GET /v1/caches`, 200, growth.Constant},
	{`POST /v1/caches/purge {"name":"prices","tags":[<"#",>"a"]}`, 404, growth.Constant},
	{cacheAPI + `check {"application":"shop","source":"<#>"}`, 200, growth.Constant},
	{cacheAPI + `get {` + ab + `,"version":2,"source":"<#>","keys":["` + teaKey + `"]}`, 200, growth.Constant},
	{cacheAPI + `fill {"application":"a","cache":"b","items":[<{"key":"#"},>{}]}`, 400, growth.Constant},
	{cacheAPI + `put {` + ab + `,"id":"x","items":[{"key":"` + teaKey + `"}]}`, 200, growth.Constant},
	{cacheAPI + `invalidate {"scopes":[<"#",>"a"]}`, 400, growth.Constant},
	{cacheAPI + `purge {"application":"a","cache":"typo","tags":["<#>"]}`, 404, growth.Constant},
	{cacheAPI + `inspect {"application":"a","cache":"typo","key":"[<#,>1]"}`, 404, growth.Constant},
	{cacheAPI + `delete {"application":"a","cache":"typo","key":"<#>"}`, 404, growth.Constant},
	{`POST /v1/cluster/log-level {"level":"<#>"}`, 400, growth.Constant},
	{`GET /v1/store`, 200, growth.Constant},
	{`GET /v1/store/backup`, 200, growth.Linear},
	{`POST /v1/explain {"url":"http://localhost</#>","headers":["Upgrade:a"<,"A#:1">]}`, 200, growth.Constant},
	{`GET /v1/keyring`, 200, growth.Constant},
	{`POST /v1/keyring/install {"secret":"<#>"}`, 400, growth.Constant},
	{`POST /v1/keyring/use {"fingerprint":"<#>"}`, 409, growth.Constant},
	{`POST /v1/keyring/remove {"fingerprint":"<#>"}`, 409, growth.Constant},
	{`GET /debug/pprof/threadcreate`, 200, growth.Constant},
	{`GET /debug/pprof/<#>`, 404, growth.Constant},
	{`GET /metrics`, 200, growth.Constant},
}

// consoleSamples refines [defaultSamples], so a new page needs no entry.
var consoleSamples = []routeSample{
	{`GET /assets/<#/>`, 404, growth.Constant},
	{`GET /login?to=</#>`, 200, growth.Constant},
	{`POST /login to=</#>&token=<#>`, 303, growth.Constant},
	{`POST /logout`, 303, growth.Constant},
	{`GET /?<a#&>`, 200, growth.Constant},
	{`GET /nodes/drain?node=n1`, 200, growth.Constant},
	{`POST /nodes/drain?node=<#>`, 400, growth.Constant},
	{`GET /nodes/remove?node=n1`, 400, growth.Constant},
	{`POST /nodes/remove?node=<#>`, 400, growth.Constant},
	{`GET /nodes/log-level?node=n1&level=warn`, 200, growth.Constant},
	{`POST /nodes/log-level?node=n1&level=warn`, 502, growth.Constant}, // a Go program controls logging
	{`GET /sessions/detail?id=ID`, 200, growth.Constant},
	{`GET /sessions?user=bob`, 200, growth.Constant},
	{`GET /sessions`, 200, growth.Linear}, // up to a full page
	{`POST /sessions/detail?id=ID`, 200, growth.Constant},
	{`POST /sessions/find user=bob`, 303, growth.Constant},
	{`POST /sessions/find user=<c#%3D1%3B>`, 200, growth.Constant},
	{`GET /sessions/end?user=<#>`, 200, growth.Constant},
	{`POST /sessions/end?id=ID`, 200, growth.Constant},
	{`POST /sessions/end?user=bob`, 200, growth.Constant},
	{`POST /sessions/logout`, 200, growth.Linear}, // deletes the sessions in the background
	{`GET /users`, 200, growth.Linear},            // up to a full page
	{`GET /users?prefix=bo`, 200, growth.Constant},
	{`POST /users/find prefix=bo`, 303, growth.Constant},
	{`GET /cache/purge?what=</#>`, 200, growth.Constant},
	{`POST /cache/purge?by=prefix&what=</#>`, 200, growth.Constant},
	{`POST /cache/purge-all`, 200, growth.Linear},
	{`GET /cache`, 200, growth.Constant},
	{`GET /tenants`, 200, growth.Linear},                // reads the log of recently changed tenants
	{`GET /tenants?tenant=default`, 200, growth.Linear}, // counts the sessions
}

// withoutSample returns the patterns that no sample matches.
func withoutSample(t *testing.T, patterns iter.Seq[string], samples []routeSample) []string {
	missing := slices.Sorted(patterns)
	mux := http.NewServeMux()
	for _, pattern := range missing {
		mux.Handle(pattern, http.NotFoundHandler())
	}
	for _, sample := range samples {
		_, matched := mux.Handler(sample.expand(t.Context(), "", 1))
		missing = slices.DeleteFunc(missing, func(pattern string) bool { return pattern == matched })
	}
	return missing
}

func TestRouteGrowthCoversTheModules(t *testing.T) {
	servers, _ := openNode(t, "memory:")
	for _, pattern := range withoutSample(t, maps.Keys(routesOf(servers.modules)), operatorSamples) {
		t.Errorf("%s has no entry in operatorSamples", pattern)
	}
}

// defaultSamples returns a request without parameters for each page and action that is not in consoleSamples.
func defaultSamples(t *testing.T) (samples []routeSample) {
	// A subtest closes its node before the measurements begin.
	t.Run("list the pages", func(t *testing.T) {
		servers, _ := openNode(t, "memory:")
		type console interface {
			Handlers() map[string]http.Handler
		}
		handlers := slices.Collect(module.Each[console](servers.modules))[0].Handlers()
		for _, pattern := range withoutSample(t, maps.Keys(handlers), consoleSamples) {
			sample := routeSample{request: pattern, records: growth.Constant}
			w := browse(servers.admin(), sample.expand(t.Context(), "", 1), 0)
			if w.Code >= http.StatusInternalServerError {
				t.Errorf("%s = %d %s, want no server error", pattern, w.Code, w.Body)
			}
			sample.status = w.Code
			samples = append(samples, sample)
		}
	})
	return samples
}

// Every route is linear in its input and in the user and session that it shows.
func TestRouteGrowth(t *testing.T) {
	for _, sample := range slices.Concat(operatorSamples, consoleSamples, defaultSamples(t)) {
		check := func(what string, n int, want growth.Order, at func(n int) (records, size int)) {
			growth.Check(t, growth.Case{
				Name: sample.request + " " + what, N: n, Want: want,
				Prepare: func(t *testing.T, _ *fake.Store, n int) func() {
					records, size := at(n)
					return sample.prepare(t, records, size)
				},
			})
		}
		check("records", 10, sample.records, func(n int) (int, int) { return n, 1 })
		if strings.Contains(sample.request, "<") || strings.Contains(sample.request, " /sessions") {
			check("input and record", 100, growth.Linear, func(n int) (int, int) { return 0, n })
		}
	}
}

func (s routeSample) expand(ctx context.Context, id string, n int) *http.Request {
	parts := strings.Split(strings.ReplaceAll(growth.Expand(s.request, "", n), "=ID", "="+id)+" ", " ")
	r := httptest.NewRequestWithContext(ctx, parts[0], "http://localhost"+parts[1], strings.NewReader(parts[2]))
	r.Header.Set("Klatch-Client", "test")
	r.RemoteAddr = "127.0.0.1:1"
	if !strings.HasPrefix(r.URL.Path, "/v1/") && !slices.Contains(operatorSamples, s) {
		r.Header.Set("Accept", "text/html")
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	return r
}

// prepare starts a node with the given number of records of each kind, and returns a function that sends the request.
func (s routeSample) prepare(t *testing.T, records, size int) func() {
	servers, node := openNode(t, growth.StoreURL)
	ctx, public, admin := t.Context(), servers.api().Public(nil), servers.admin()
	send := func(to http.Handler, s routeSample, id string, n int) {
		// A repeated group may exceed a limit, which must be cheap too.
		if w := browse(to, s.expand(ctx, id, n), s.status); w.Code != s.status && n == 1 {
			t.Errorf("%.80s = %d %.2000s, want %d", s.request, w.Code, w.Body, s.status)
		}
	}
	create := func(draft session.Draft) (id string) {
		created, _, err := node.Sessions().Create(ctx, draft)
		if err != nil {
			t.Fatal(err)
		}
		return created.ID()
	}
	for name := range strings.FieldsSeq(growth.Repeat("r#", " ", records)) {
		create(session.Draft{User: name})
		send(public, routeSample{request: "PUT /v1/documents/" + name + " 1", status: 201}, "", 1)
	}
	if records > 0 {
		send(admin, routeSample{request: `PUT /v1/tenants {"tenants":[` +
			growth.Repeat(`{"name":"r#","hosts":["r#.test"]}`, ",", records) + "]}", status: 200}, "", 1)
	}
	send(public, routeSample{request: "PUT /v1/documents/bob 1", status: 201}, "", 1)
	values := map[string]any{}
	for name := range strings.FieldsSeq(growth.Repeat("a#", " ", size)) {
		values[name] = 1
	}
	for range size / 10 {
		create(session.Draft{User: "bob"})
	}
	id := create(session.Draft{User: "bob", Values: values})
	time.Sleep(time.Second) // the node reports its load once a second
	return func() { send(admin, s, id, size) }
}

func openNode(t *testing.T, store string) (*servers, *klatch.Node) {
	servers := newServers(noOrigin)
	return servers, servers.open(t, store)
}

const ab = `"application":"a","cache":"b"`
