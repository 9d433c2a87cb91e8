package readable

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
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

// render returns a browser's view of a JSON response that is written in chunks.
func render(text string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.Header.Set("Accept", "text/html")
	w := httptest.NewRecorder()
	Handler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusAccepted)
		for chunk := range slices.Chunk([]byte(text), 1000) {
			_, _ = w.Write(chunk)
		}
	})).ServeHTTP(w, r)
	return w
}

func TestHandlerPageIsLinearInResponse(t *testing.T) {
	empty := render("1").Body.Len()
	for _, level := range [][2]string{{"[", "]"}, {`{"a":`, "}"}, {`["]\"]\\",`, "]"}} {
		for _, depth := range []int{1, 7, 30, 1000} {
			for _, width := range []int{1, 1000} {
				text := strings.Repeat(level[0], depth) + "[" + strings.Repeat("1,", width) + "1]" +
					strings.Repeat(level[1], depth)
				if got, limit := render(text).Body.Len()-empty, 14*len(text)+4096; got > limit {
					t.Errorf("%s nested %d deep around %d items: page has %d bytes, want at most %d",
						level[0], depth, width, got, limit)
				}
			}
		}
	}
}

func TestHandlerPassesLargeResponseThrough(t *testing.T) {
	for size, want := range map[int]string{maxBytes: "text/html; charset=utf-8", maxBytes + 1: "application/json"} {
		text := `"` + strings.Repeat("x", size-2) + `"`
		w := render(text)
		if got := w.Header().Get("Content-Type"); got != want || w.Code != http.StatusAccepted {
			t.Errorf("%d bytes: got %d %s, want 202 %s", size, w.Code, got, want)
		}
		if size > maxBytes && w.Body.String() != text {
			t.Errorf("%d bytes: got a different body of %d bytes", size, w.Body.Len())
		}
	}
}

func TestIndentIgnoresBracketsInStrings(t *testing.T) {
	value := `"\"` + strings.Repeat("[", 1000) + `"`
	if got, want := string(Indent([]byte(`{"a":`+value+`}`))), "{\n  \"a\": "+value+"\n}"; got != want {
		t.Errorf("Indent = %.20q, want %.20q", got, want)
	}
}
