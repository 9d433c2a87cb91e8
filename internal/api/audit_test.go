package api

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
	"klatch/internal/http/problem"
)

// observeAudit returns the rig's log, at a level that only audit lines pass.
func (r *rig) observeAudit() *observer.ObservedLogs {
	core, logs := observer.New(zap.FatalLevel)
	r.api.Service.Logger = zap.New(core)
	return logs
}

func TestAuditCoversEveryWrite(t *testing.T) {
	const secret = "k3j9x0c2m5v8b1n4q7s6d0f2g5"
	r := newRig(t)
	logs, table := r.observeAudit(), tenantRoutes()
	maps.Copy(table, adminRoutes())
	for pattern, op := range table {
		op.handle, op.byCookie = func(Call) error { return problem.BadRequest("%s is invalid.", secret) }, false
		table[pattern] = op
	}
	front := r.api.front(nil, r.api.byHeader, table.audited())
	for pattern, op := range table {
		method, path, _ := strings.Cut(strings.NewReplacer("{id}", secret, "{name}", "x").Replace(pattern), " ")
		if method == http.MethodGet {
			continue
		}
		requests := []*http.Request{httptest.NewRequestWithContext(t.Context(), method, path, nil)}
		if op.repeatable {
			withKey := requests[0].Clone(t.Context())
			withKey.Header.Set(keyHeader, "k")
			requests = append(requests, withKey)
		}
		for _, request := range requests {
			front.ServeHTTP(httptest.NewRecorder(), request)
			if lines := logs.TakeAll(); len(lines) != 1 || lines[0].Message != "API: "+pattern ||
				lines[0].ContextMap()["error"] != "bad-request" || strings.Contains(fmt.Sprint(lines), secret[:12]) {
				t.Errorf("%s with %v logged %v, want one audit line with the error and without the secret",
					pattern, request.Header, lines)
			}
		}
	}
}

// TestAuditCoversEveryReadOfValues in test/admin tries every route on a whole node.
func TestAuditNamesReadsOnlyOnTheAdminListener(t *testing.T) {
	const value = "private-value"
	onBothTransports(t, func(t *testing.T, r *rig) {
		session, created := r.create(`{"attributes":{"a":"` + value + `"}}`)
		cookie, err := http.ParseSetCookie(created.header.Get(setCookieHeader))
		if err != nil {
			t.Fatal(err)
		}
		r.expect(http.StatusCreated, http.MethodPut, "/v1/documents/cart", value)
		logs, sessionName := r.observeAudit(), "session:"+created.body["id"].(string)[:8]
		for path, want := range map[string]string{
			session: sessionName, "/v1/session": sessionName, "/v1/documents/cart": "document:cart",
		} {
			r.expect(http.StatusOK, http.MethodGet, path, "", sessionHeader+": "+cookie.Value)
			if lines := logs.TakeAll(); len(lines) != 1 {
				t.Errorf("GET %s logged %v, want one audit line", path, lines)
			} else if got := fmt.Sprint(lines[0].ContextMap()); !strings.Contains(got, want) ||
				strings.Contains(got, value) || strings.Contains(got, cookie.Value) {
				t.Errorf("GET %s logged %s, want %q, and neither the value nor the cookie", path, got, want)
			}

			w, request := httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
			request.Header.Set(sessionHeader, cookie.Value)
			r.api.Public(nil).ServeHTTP(w, request)
			if !strings.Contains(w.Body.String(), value) || logs.Len() > 0 {
				t.Errorf("GET %s on the public listener = %s, logged %v; want the value and no log",
					path, w.Body, logs.TakeAll())
			}
		}
	})
}

func TestAuditCoversNewRoutesBeforeTheyRespond(t *testing.T) {
	r := newRig(t)
	logs, loggedBefore := r.observeAudit(), 0
	r.api.Routes = Routes{"GET /v1/export": OfNode(access.Admin, func(c Call) error {
		loggedBefore = logs.Len()
		return c.noContent()
	})}
	request := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/v1/export", nil)
	request.Header.Set("Klatch-Client", "test")
	r.api.Admin(nil).ServeHTTP(httptest.NewRecorder(), request)
	if loggedBefore != 1 || logs.Len() != 1 {
		t.Errorf("logged %v, and %d of them before the handler ran, want one line before", logs.All(), loggedBefore)
	}
}

// The replay of a write responds with the session as it is now, so repeating one old write is a way to read.
func TestAuditCoversReplayedWrites(t *testing.T) {
	r := newRig(t)
	path, _ := r.create(`{}`)
	r.expect(http.StatusOK, http.MethodPatch, path, `{"a":1}`, keyHeader+": k")
	r.expect(http.StatusOK, http.MethodPatch, path, `{"b":"private-value"}`)
	logs := r.observeAudit()
	got := r.expect(http.StatusOK, http.MethodPatch, path, `{"a":1}`, keyHeader+": k")
	if !strings.Contains(got.text, "private-value") || logs.Len() != 1 {
		t.Errorf("the replay responded with %s and logged %v, want the value and one audit line", got.text, logs.All())
	}
}

func TestAuditNamesSubjectsWithoutSecrets(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{}`)
	secret, logs := created.body["secret"].(string), r.observeAudit()
	cookie, err := http.ParseSetCookie(created.header.Get(setCookieHeader))
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct{ request, body, want string }{
		{"POST /v1/sessions", `{"user":"ann"}`, "user:ann"},
		{"DELETE /v1/session", "", "session:" + created.body["id"].(string)[:8]},
		{"DELETE /v1/users/ann/sessions", "", "user:ann"},
		{"PUT /v1/documents/reset:SECRET", "SECRET", "document:reset:"},
		{"POST /v1/transactions", `{"writes":[{"document":"reset:SECRET","delete":true}]}`, "documents:[reset:"},
		{"POST /v1/purge", `{"urls":["/a?token=SECRET"]}`, "urls:[/a?token=…"},
		{"POST /v1/purge", `{"tags":["a","b","c","d","e","f","g","h","i","j","k","l"]}`, "j and 2 more]"},
		{"POST /v1/purge", `{"prefix":"/shop"}`, "prefix:/shop"},
		{"POST /v1/purge", `{"all":true}`, "all:true"},
		{"POST /v1/cluster/join", `{"addresses":["10.0.0.7:7946"]}`, "addresses:[10.0.0.7:7946]"},
		{"POST /v1/cluster/remove", `{"name":"n2"}`, "member:n2"},
		{"POST /v1/keyring/install", `{"SECRET":1}`, "error:bad-request"},
		{"DELETE /v1/tenants/shop", "", "tenant:shop"},
	} {
		method, path, _ := strings.Cut(strings.ReplaceAll(test.request, "SECRET", secret), " ")
		r.do(method, path, strings.ReplaceAll(test.body, "SECRET", secret), sessionHeader+": "+cookie.Value)
		lines := logs.TakeAll()
		if len(lines) != 1 {
			t.Errorf("%s logged %v, want one audit line", test.request, lines)
			continue
		}
		got := fmt.Sprint(lines[0].Message, lines[0].ContextMap())
		if !strings.Contains(got, test.want) || strings.Contains(got, secret) {
			t.Errorf("%s logged %s, want %q and no secret", test.request, got, test.want)
		}
	}
}
