package api

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"klatch/internal/sessiondb"
	"klatch/store"
	"klatch/store/memory"
)

// list returns one field of the items on all pages of a listing, sorted, and the text of the responses.
func (r *rig) list(name, field, query string, headers ...string) (values []string, text string) {
	r.t.Helper()
	for cursor, more := "", true; more; {
		page := r.expect(http.StatusOK, "GET", "/v1/"+name+"?limit=2&cursor="+cursor+"&"+query, "", headers...)
		for _, item := range page.body[name].([]any) {
			values = append(values, fmt.Sprint(item.(map[string]any)[field]))
		}
		text += page.text
		cursor, more = page.body["next"].(string)
	}
	slices.Sort(values)
	return values, text
}

func TestListingsShowOneTenantWithoutSecrets(t *testing.T) {
	backing := memory.New(memory.Options{})
	t.Cleanup(func() { backing.Close() })
	r := newRigOn(t, backing, 1)
	tenants, first := sites{}, r.api.Service.Tenants.(only)
	for _, name := range []string{"shop", "shop2"} {
		tenants[name] = &Tenant{Name: name, Space: name, Policy: first.Policy,
			Sessions: *r.manager.ForTenant(name, sessiondb.Settings{}), Documents: first.Documents.Tenant(name, 0)}
	}
	r.api.Service.Tenants = tenants

	hidden := []string{"private"}
	ids, names := map[string][]string{}, map[string][]string{}
	for i := range 10 {
		tenant := []string{"shop", "shop2"}[i%2]
		header, name := tenantHeader+": "+tenant, fmt.Sprint("u", i)
		created := r.expect(http.StatusCreated, "POST", "/v1/sessions",
			`{"user":"`+name+`","attributes":{"private":"private"}}`, header)
		r.expect(http.StatusCreated, "PUT", "/v1/documents/"+name, "private", header)
		hidden = append(hidden, created.body["secret"].(string))
		ids[tenant], names[tenant] = append(ids[tenant], created.body["id"].(string)), append(names[tenant], name)
	}
	for tenant := range tenants {
		header := tenantHeader + ": " + tenant
		for _, test := range []struct {
			name, field, query string
			want               []string
		}{
			{"sessions", "id", "", slices.Sorted(slices.Values(ids[tenant]))},
			{"sessions", "user", "maxAge=1h&minBytes=20", names[tenant]},
			{"documents", "id", "", names[tenant]},
			{"sessions", "id", "minAge=1h", nil},
			{"sessions", "id", "minBytes=1000", nil},
		} {
			got, text := r.list(test.name, test.field, test.query, header)
			if !slices.Equal(got, test.want) {
				t.Errorf("%s of %s?%s = %s, want %v", test.name, tenant, test.query, text, test.want)
			}
			if slices.ContainsFunc(hidden, func(s string) bool { return strings.Contains(text, s) }) {
				t.Errorf("%s?%s shows a secret or a value: %s", test.name, test.query, text)
			}
		}
	}

	// A listed ID ends a session of its own tenant, but is no cookie.
	const shop, other = tenantHeader + ": shop", tenantHeader + ": shop2"
	id := ids["shop"][0]
	r.expect(http.StatusOK, "GET", "/v1/session", "", shop, sessionHeader+": "+hidden[1])
	r.expect(http.StatusNotFound, "GET", "/v1/session", "", shop, sessionHeader+": "+id)
	for header, want := range map[string][]string{shop: {id}, other: nil} {
		if got, _ := r.list("sessions", "id", "user=u0", header); !slices.Equal(got, want) {
			t.Errorf("sessions of u0 with %s = %v, want %v", header, got, want)
		}
	}
	r.expect(http.StatusNoContent, "DELETE", "/v1/sessions/"+id, "", shop)
	if got, _ := r.list("sessions", "id", "", shop); slices.Contains(got, id) {
		t.Errorf("sessions = %v, want none with the deleted ID %s", got, id)
	}
}

func TestListingExplainsStoreThatCannotList(t *testing.T) {
	backing := memory.New(memory.Options{})
	t.Cleanup(func() { backing.Close() })
	r := newRigOn(t, struct{ store.Store }{backing}, 1)
	r.expect(http.StatusNotImplemented, "GET", "/v1/sessions", "")
	r.expect(http.StatusOK, "GET", "/v1/sessions?user=ann", "")
}

func TestListDocumentsFindsHashedIDs(t *testing.T) {
	r, long := newRig(t), strings.Repeat("z", 300)
	for _, id := range []string{"#a", "#b", "a", "deleted", long} {
		r.expect(http.StatusCreated, "PUT", "/v1/documents/"+url.PathEscape(id), "1")
	}
	r.expect(http.StatusNoContent, "DELETE", "/v1/documents/deleted", "")
	for prefix, want := range map[string][]string{
		"": {"#a", "#b", "a", long}, "#a": {"#a"}, "a": {"a"}, long: {long}, "d": nil, "\xff": nil,
	} {
		if got, _ := r.list("documents", "id", "prefix="+url.QueryEscape(prefix)); !slices.Equal(got, want) {
			t.Errorf("documents with prefix %q = %q, want %q", prefix, got, want)
		}
	}
}

func TestListingsRejectBadQueries(t *testing.T) {
	r := newRig(t)
	for _, name := range []string{"sessions", "documents"} {
		for _, query := range []string{
			"limit=0", "limit=1001", "limit=x", "cursor=%00", "cursor=AAAA", "cursor=" + strings.Repeat("c", 4000),
			"minAge=never", "maxAge=-1s", "minBytes=-1", "minBytes=1e3", "typo=1", "minAge=2h&maxAge=1h",
		} {
			r.expectProblem(http.StatusBadRequest, "bad-request", "GET", "/v1/"+name+"?"+query, "")
		}
	}
}

func TestOnlyTheAdminListenerListsAndAudits(t *testing.T) {
	r := newRig(t)
	_, created := r.create(`{}`)
	secret, logs := created.body["secret"].(string), r.observeAudit()
	deletes := []string{"/v1/sessions/" + secret, "/v1/documents/" + secret, "/v1/users/ann/sessions"}

	public := func(method, path string) int {
		w := httptest.NewRecorder()
		r.api.Public(nil).ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), method, path, nil))
		return w.Code
	}
	for path, want := range map[string]int{"/v1/sessions": 405, "/v1/documents": 404} {
		if got := public("GET", path); got != want {
			t.Errorf("GET %s on the public listener = %d, want %d", path, got, want)
		}
	}
	for _, path := range deletes {
		if got := public("DELETE", path); got != http.StatusNoContent || logs.Len() > 0 {
			t.Errorf("DELETE %s on the public listener = %d, logged %v; want 204 and no log", path, got, logs.All())
		}
	}
	for _, path := range deletes {
		r.expect(http.StatusNoContent, "DELETE", path, "")
		if lines := logs.TakeAll(); len(lines) != 1 || strings.Contains(fmt.Sprint(lines[0].ContextMap()), secret) {
			t.Errorf("DELETE %s logged %v, want one audit line without the secret", path, lines)
		}
	}
	r.expect(http.StatusOK, "POST", "/v1/purge", `{"all":true}`)
	if lines := logs.TakeAll(); len(lines) != 1 {
		t.Errorf("POST /v1/purge logged %v, want one audit line", lines)
	}
}
