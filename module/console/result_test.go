package console

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"klatch/internal/access"
)

// A new form is covered as soon as it is in the route tables.
func TestEveryPostEndsInARedirect(t *testing.T) {
	admin, adminLine, _ := access.NewToken("ops", "admin")
	reader, readerLine, _ := access.NewToken("guest", "read")
	_, server, _ := start(t, adminLine+"\n"+readerLine+"\n")
	b := open(t, server)
	b.client.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	for pattern := range withoutCluster().Handlers() {
		path, isPost := strings.CutPrefix(pattern, "POST ")
		if !isPost {
			continue
		}
		for name, header := range map[string]string{
			"admin": "Authorization: Bearer " + admin, "reader": "Authorization: Bearer " + reader, "nobody": "DNT: 1",
		} {
			response, _ := b.send(http.MethodPost, path+"?node=n2", url.Values{"user": {"nobody"}}, header)
			if response.StatusCode != http.StatusSeeOther {
				t.Errorf("%s by %s = %s, want 303", pattern, name, response.Status)
			}
		}
	}
}

func TestTicketIsGoodForOneRun(t *testing.T) {
	f, server, _ := start(t, "")
	b := open(t, server)
	ask := func() (action string) {
		_, body := b.send(http.MethodGet, "/site/reset?tenant=shop", nil)
		return html.UnescapeString(regexp.MustCompile(`action="([^"]+)"`).FindStringSubmatch(body)[1])
	}
	first := ask()
	for i, c := range []struct {
		action string
		runs   int
	}{{first, 1}, {first, 1}, {strings.Replace(first, "shop", "blog", 1), 2}, {ask(), 3}} {
		_, body := b.send(http.MethodPost, c.action, url.Values{})
		if len(f.reset) != c.runs || !strings.Contains(body, "Confirmed by") {
			t.Errorf("POST %d has reset %v, want %d runs and a receipt: %s", i, f.reset, c.runs, body)
		}
	}
	b.expect(first, "Done", "Confirmed by")
}

func TestResultIsOnlyForItsToken(t *testing.T) {
	admin, adminLine, _ := access.NewToken("ops", "admin")
	other, otherLine, _ := access.NewToken("keeper", "admin:blog")
	_, server, _ := start(t, adminLine+"\n"+otherLine+"\n")
	b := open(t, server)
	response, _ := b.send(http.MethodPost, "/site/reset?tenant=shop", url.Values{}, "Authorization: Bearer "+admin)
	result := response.Request.URL.RequestURI()
	for token, want := range map[string]string{admin: "Confirmed by", other: "No such result"} {
		_, body := b.send(http.MethodGet, result, nil, "Authorization: Bearer "+token)
		if !strings.Contains(body, want) {
			t.Errorf("got %s, want %q", body, want)
		}
	}
	b.expect(result, "Log in")
}

func TestMistypedAddressGetsAPage(t *testing.T) {
	server := httptest.NewServer(withoutCluster().Handler("admin", http.NotFoundHandler()))
	defer server.Close()
	for _, c := range []struct{ path, accept, want string }{
		{"/session", "text/html", `href="/" autofocus>Back`},
		{"/session", "*/*", "404 page not found"},
		{"/v1/session", "text/html", "404 page not found"},
	} {
		response, body := open(t, server).send(http.MethodGet, c.path, nil, "Accept: "+c.accept)
		if response.StatusCode != http.StatusNotFound || !strings.Contains(body, c.want) {
			t.Errorf("%+v: got %s %s", c, response.Status, body)
		}
	}
}
