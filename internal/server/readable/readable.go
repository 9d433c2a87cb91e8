// Package readable renders JSON API responses as HTML for browsers. Other clients get the JSON unchanged.
package readable

import (
	"bytes"
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"html/template"
	"net/http"
	"regexp"
	"strings"
	"sync"
)

//go:embed page.html
var source string

var (
	page = sync.OnceValue(func() *template.Template { return template.Must(template.New("").Parse(source)) })
	// policy is a Content-Security-Policy that allows only the page's inline style sheet.
	policy = sync.OnceValue(func() string {
		_, style, _ := strings.Cut(source, "<style>")
		style, _, _ = strings.Cut(style, "</style>")
		sum := sha256.Sum256([]byte(style))
		return "default-src 'none'; style-src 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) +
			"'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	})
)

// maxBytes is the size of the largest response that is rendered. Rendering takes many times as much memory.
const maxBytes = 128 << 10

// Handler wraps next to render its JSON responses to browser GET requests as HTML. Responses over 128 KiB stay JSON.
func Handler(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet || !AcceptsHTML(r) {
			next.ServeHTTP(w, r)
			return
		}
		a := &jsonBuffer{ResponseWriter: w}
		next.ServeHTTP(a, r)
		a.finish(r)
	})
}

// AcceptsHTML reports whether r explicitly accepts HTML, as browsers do. Other clients accept only other types, or */*.
func AcceptsHTML(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// jsonBuffer buffers JSON responses up to maxBytes and passes others through.
type jsonBuffer struct {
	http.ResponseWriter
	status int // 0 until the header is written
	render bool
	body   bytes.Buffer
}

// WriteHeader implements http.ResponseWriter.
func (a *jsonBuffer) WriteHeader(status int) {
	if a.status == 0 {
		a.status = status
		a.render = strings.HasSuffix(a.Header().Get("Content-Type"), "json")
	}
	if !a.render {
		a.ResponseWriter.WriteHeader(status)
	}
}

// Write implements io.Writer.
func (a *jsonBuffer) Write(p []byte) (int, error) {
	if a.status == 0 {
		a.WriteHeader(http.StatusOK)
	}
	if a.render {
		if a.body.Len()+len(p) <= maxBytes {
			return a.body.Write(p)
		}
		a.render = false
		a.ResponseWriter.WriteHeader(a.status)
		if _, err := a.body.WriteTo(a.ResponseWriter); err != nil {
			return 0, err
		}
	}
	return a.ResponseWriter.Write(p)
}

// Unwrap is called by http.ResponseController.
func (a *jsonBuffer) Unwrap() http.ResponseWriter { return a.ResponseWriter }

func (a *jsonBuffer) finish(r *http.Request) {
	if !a.render {
		return
	}
	heading := struct{ Title, Detail string }{Title: r.URL.Path}
	_ = json.Unmarshal(a.body.Bytes(), &heading) // problem documents have a title
	content := "<pre>" + link(a.body.Bytes()) + "</pre>"
	Page{Title: heading.Title, Detail: heading.Detail, Content: content}.Write(a.ResponseWriter, a.status)
}

// Page is an HTML page with the shared layout and style sheet.
type Page struct {
	Title, Detail string
	Content       template.HTML
}

// Write sends the page as a response that depends on the request's Accept header.
func (p Page) Write(w http.ResponseWriter, status int) {
	header := w.Header()
	header.Del("Content-Length")
	header.Set("Content-Type", "text/html; charset=utf-8")
	header.Set("Content-Security-Policy", policy())
	header.Add("Vary", "Accept")
	w.WriteHeader(status)
	_ = page().Execute(w, p) // fails only if the client is gone
}

// address matches a URL or path in HTML-escaped JSON.
var address = regexp.MustCompile(`&#34;(https?://[^&{}\s]+|/[^&{}\s]*)&#34;`)

// link indents JSON and turns its URLs and paths into hyperlinks.
func link(text []byte) template.HTML {
	escaped := template.HTMLEscapeString(string(Indent(text)))
	return template.HTML(address.ReplaceAllString(escaped, `&#34;<a href="$1">$1</a>&#34;`)) // escaped above
}
