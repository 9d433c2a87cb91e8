package admin

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"klatch/internal/api"
)

// The test judges each read by its response, so it also finds a route that is wrongly declared to return no values.
func TestAuditCoversEveryReadOfValues(t *testing.T) {
	const value = "private-value"
	o, header := newOperator(t), http.Header{}
	send := func(method, target, body string) *httptest.ResponseRecorder {
		r := httptest.NewRequestWithContext(t.Context(), method, "http://localhost"+target, strings.NewReader(body))
		r.Header = header.Clone()
		r.Header.Set("Klatch-Client", "test")
		w := httptest.NewRecorder()
		o.servers[0].admin().ServeHTTP(w, r)
		return w
	}
	created := send(http.MethodPost, "/v1/sessions", `{"user":"default","attributes":{"a":"`+value+`"}}`)
	var session struct{ ID string }
	if err := json.Unmarshal(created.Body.Bytes(), &session); err != nil {
		t.Fatal(err)
	}
	sessionCookie, err := http.ParseSetCookie(created.Header().Get("Klatch-Set-Cookie"))
	if err != nil {
		t.Fatal(err)
	}
	header.Set("Klatch-Session", sessionCookie.Value)
	send(http.MethodPut, "/v1/documents/"+session.ID, value)
	const token = "a-remember-token-of-default"
	send(http.MethodPut, "/v1/session/remember", `{"token":"`+token+`","idle":"1h"}`)
	header.Set("Klatch-Remember", token)

	// "default" names both the user and a tenant.
	names := strings.NewReplacer("{id}", session.ID, "pprof/{name}", "pprof/heap", "{name}", "default")
	var audited []string
	for route := range api.Scopes(routesOf(o.servers[0].modules)) {
		method, path, _ := strings.Cut(names.Replace(route), " ")
		if method != http.MethodGet || path == "/v1/events" || path == "/v1/socket" { // streams
			continue
		}
		got := send(method, path, "")
		if got.Code != http.StatusOK {
			t.Errorf("%s = %d %s, want 200", route, got.Code, got.Body)
		}
		want := 0
		if strings.Contains(got.Body.String(), value) || path == "/v1/store/backup" { // a backup's values are encoded
			audited = append(audited, route)
			want = 1
		}
		if lines := o.logs.Lines(`msg="klatch: API: ` + route + `"`); len(lines) != want {
			t.Errorf("%s logged %v, want %d audit lines", route, lines, want)
		}
	}
	for _, route := range []string{"GET /v1/session", "GET /v1/sessions/{id}", "GET /v1/documents/{id}"} {
		if !slices.Contains(audited, route) {
			t.Errorf("the routes that returned the value are %v, want %s among them", audited, route)
		}
	}
}
