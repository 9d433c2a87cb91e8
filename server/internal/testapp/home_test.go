package testapp

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHomeShowsSessionAndNode(t *testing.T) {
	c := newClient(t)
	var id string
	for range maxRecent + 1 {
		id = c.do(http.MethodGet, "/", http.StatusOK).Session
	}
	request := httptest.NewRequest(http.MethodGet, "/", nil)
	request.Host = "<script>"
	request.Header.Set("Accept", "text/html")
	request.Header.Set("Cookie", "klatch="+c.cookie)
	recorder := httptest.NewRecorder()
	c.handler.ServeHTTP(recorder, request)
	page := recorder.Body.String()
	for _, want := range []string{"Visit 12, served by n1", "<code>" + id + "</code>", "&lt;script&gt;"} {
		if !strings.Contains(page, want) {
			t.Errorf("GET / = %s\nwant a page with %q", page, want)
		}
	}
	if got := strings.Count(page, "<td>n1</td>"); got != maxRecent {
		t.Errorf("the page lists %d visits, want %d", got, maxRecent)
	}
	if secret, _, _ := strings.Cut(c.cookie, "~"); strings.Contains(page, secret) {
		t.Error("the page contains the secret of the cookie")
	}
}
