package console

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/record/pager"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/rules"
)

var (
	rowLink  = regexp.MustCompile(`<tr>\s*<td class="long"><a href="[^"=]*=([^"]*?)&amp;`)
	nextLink = regexp.MustCompile(`rel="next" href="([^"]*)"`)
)

// listed follows a list's page links, and returns the IDs that its rows link to.
func (b *browser) listed(path string) (ids []string) {
	b.t.Helper()
	for {
		response, body := b.send(http.MethodGet, path, nil)
		if response.StatusCode != http.StatusOK {
			b.t.Fatalf("GET %s = %s: %s", path, response.Status, body)
		}
		for _, link := range rowLink.FindAllStringSubmatch(body, -1) {
			id, _ := url.QueryUnescape(html.UnescapeString(link[1]))
			ids = append(ids, id)
		}
		next := nextLink.FindStringSubmatch(body)
		if next == nil {
			return ids
		}
		path = html.UnescapeString(next[1])
	}
}

func TestListsKeepFilterAndTenantAcrossPages(t *testing.T) {
	f, server, _ := start(t, "")
	want := map[string][]string{}
	for i := range 5 * pager.DefaultLimit {
		tenant, _ := f.ByName([]string{"shop", "default"}[i%2])
		user := []string{"a&<+ ", "b"}[i/2%2]
		s, err := tenant.Sessions.Create(t.Context(), sessiondb.Draft{User: user})
		if err != nil {
			t.Fatal(err)
		}
		for _, filter := range []string{"", user} {
			path := "/sessions?" + url.Values{"user": {filter}, "tenant": {tenant.Name}}.Encode()
			want[path] = append(want[path], s.ID())
		}
	}
	for path, ids := range want {
		slices.Sort(ids)
		if got := open(t, server).listed(path); !slices.Equal(got, ids) {
			t.Errorf("%s lists %q, want %q", path, got, ids)
		}
	}
}

func TestUsersAreFoundByPrefix(t *testing.T) {
	f, server, _ := start(t, "")
	shop, _ := f.ByName("shop")
	var want []string
	var secret string
	for i := range pager.DefaultLimit + 1 {
		want = append(want, fmt.Sprintf("a&%02d@shop.example", i))
		for _, user := range []string{want[i], "bob", ""} {
			s, err := shop.Sessions.Create(t.Context(), sessiondb.Draft{User: user})
			if err != nil {
				t.Fatal(err)
			}
			secret = string(s.Token().Secret)
		}
	}
	b := open(t, server)
	for path, field := range map[string]string{"/users/find": "prefix", "/sessions/find": "user"} {
		response, _ := b.send(http.MethodPost, path, url.Values{field: {"a&"}, "tenant": {"shop"}})
		if got := b.listed(response.Request.URL.RequestURI()); !slices.Equal(got, want) {
			t.Errorf("%s leads to %q, want %q", path, got, want)
		}
		response, body := b.send(http.MethodPost, path, url.Values{field: {secret}})
		if !strings.Contains(body, "tenant matches") || strings.Contains(response.Request.URL.String()+body, secret) {
			t.Errorf("%s with a secret leads to %s: %s, want no match and no secret", path, response.Request.URL, body)
		}
	}
	b.expect("/users?tenant=default", "Nobody is logged in")
}

func TestListsRejectBadInput(t *testing.T) {
	_, server, _ := start(t, "")
	for path, want := range map[string]int{
		"/sessions?cursor=x": 400, "/users?cursor=x": 400, "/sessions/detail?id=x": 400,
	} {
		if response, body := open(t, server).send(http.MethodGet, path, nil); response.StatusCode != want {
			t.Errorf("GET %s = %s, want %d: %s", path, response.Status, want, body)
		}
	}
}

func TestOversizedFormIsRejected(t *testing.T) {
	_, server, _ := start(t, "")
	form := url.Values{"tenant": {"shop"}, "prefix": {strings.Repeat("a", maxForm)}}
	for _, path := range []string{"/sessions/find", "/site?host=shop.test"} {
		response, body := open(t, server).send(http.MethodPost, path, form)
		if response.StatusCode != http.StatusBadRequest || !strings.Contains(body, "exceeds 4096 bytes") {
			t.Errorf("POST %s = %s, want 400 with the limit: %s", path, response.Status, body)
		}
	}
}

func TestListSaysWhatItLacks(t *testing.T) {
	r := request{console: withoutCluster(), http: httptest.NewRequest(http.MethodGet, "/sessions", nil)}
	for want, found := range map[string]pager.Page[admin.Session]{
		"No sessions yet.":        {},
		"the next page continues": {Next: "a"},
	} {
		data := sessionsPage{Page: found}
		if got, err := r.render("sessions", "main", frame{Data: data}); !strings.Contains(got, want) {
			t.Errorf("%+v renders as %s, %v; want %q", found, got, err, want)
		}
	}
}

// A new page or action is covered as soon as it is in the route tables.
func TestRoutesRefuseAnotherTenantsToken(t *testing.T) {
	token, line, _ := access.NewToken("keeper", "admin:shop")
	for pattern := range withoutCluster().Handlers() {
		method, path, _ := strings.Cut(strings.TrimSuffix(pattern, "{$}"), " ")
		if slices.Contains([]string{"/", "/assets/", loginPath, "/logout", resultPath}, path) {
			continue
		}
		_, server, _ := start(t, line)
		response, _ := open(t, server).send(method, path+"?tenant=blog", nil, "Authorization: Bearer "+token)
		if response.StatusCode != http.StatusForbidden {
			t.Errorf("%s for another tenant = %s, want 403", pattern, response.Status)
		}
	}
}

func TestEndSessionTrustsOnlyTheStore(t *testing.T) {
	f, server, logs := start(t, "")
	s, err := f.sessions.Create(t.Context(), sessiondb.Draft{User: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	b := open(t, server)
	for _, id := range []string{string(s.Token().Secret), s.ID()[:rules.ShortIDChars], ""} {
		_, body := b.send(http.MethodPost, "/sessions/end?user=ann&id="+id, nil)
		if !strings.Contains(body, "no session with this ID") || logs.Len() > 0 {
			t.Errorf("ending session %q = %s and logged %v, want an error and no log", id, body, logs.All())
		}
	}
	forged := "/sessions/end?user=bob&id=" + s.ID()
	b.expect(forged, "End one session of &#34;ann&#34;")
	b.send(http.MethodPost, forged, nil)
	if got := fmt.Sprint(logs.All()); !strings.Contains(got, s.ID()+` of "ann"`) {
		t.Errorf("logged %s, want the session and its user ann", got)
	}
}

func TestPagesEscapeInvisibleCharacters(t *testing.T) {
	const name = "a\u202eevil"
	f, server, _ := start(t, "")
	s, err := f.sessions.Create(t.Context(), sessiondb.Draft{User: name})
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{
		"/sessions", "/users", "/sessions/detail?id=" + s.ID(),
	} {
		open(t, server).expect(path, `>a\u202eevil<`)
	}
}
