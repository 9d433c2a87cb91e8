package readable

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHandlerNegotiatesHTML(t *testing.T) {
	api := Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/text" {
			_, _ = io.WriteString(w, "<text>")
			return
		}
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w,
			`{"title":"No such <thing>","detail":"Look elsewhere.","at":"/v1/things","site":"https://a.example/?b=1"}`)
	}))
	for _, c := range []struct {
		accept, path string
		want         []string
	}{
		{
			"text/html,*/*;q=0.8", "/",
			[]string{"<h1>No such &lt;thing&gt;</h1>", "<p>Look elsewhere.</p>", `<a href="/v1/things">`,
				`<a href="https://a.example/?b=1">`},
		},
		{"text/html", "/text", []string{"<text>"}},
		{"*/*", "/", []string{`{"title":"No such <thing>"`}},
		{"", "/", []string{`{"title":"No such <thing>"`}},
	} {
		r := httptest.NewRequest(http.MethodGet, c.path, nil)
		r.Header.Set("Accept", c.accept)
		w := httptest.NewRecorder()
		api.ServeHTTP(w, r)
		for _, text := range c.want {
			if !strings.Contains(w.Body.String(), text) {
				t.Errorf("%s with Accept %q lacks %q: %s", c.path, c.accept, text, w.Body)
			}
		}
		if c.path == "/" && w.Code != http.StatusNotFound {
			t.Errorf("status = %d, want 404", w.Code)
		}
	}
}
