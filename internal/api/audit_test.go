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
	front := r.api.front(nil, r.api.byHeader, table.auditWrites())
	for pattern := range table {
		method, path, _ := strings.Cut(strings.NewReplacer("{id}", secret, "{name}", "x").Replace(pattern), " ")
		front.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, path, nil))
		lines := logs.TakeAll()
		if method == http.MethodGet {
			if len(lines) > 0 {
				t.Errorf("%s logged %v, want nothing", pattern, lines)
			}
		} else if len(lines) != 1 || lines[0].Message != "API: "+pattern ||
			lines[0].ContextMap()["error"] != "bad-request" || strings.Contains(fmt.Sprint(lines), secret[:12]) {
			t.Errorf("%s logged %v, want one audit line with the error and without the secret", pattern, lines)
		}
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
