//go:build !race

package caching

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
)

// Anonymous visitors choose the URL and the request header, so the cost of a miss and a hit must be linear in them.
func TestRequestGrowth(t *testing.T) {
	// Each shape is the start of a URL or field, an element that repeats, and its separator.
	for _, shape := range [][3]string{
		{"/", "#", "/"},
		{"/?", "p#=1", "&"},
		{"/?", "utm_source=#", "&"},
		{"Accept-Encoding: ", "e#;q=0.5", ","},
		{"Accept-Language: ", "l#;q=0.5", ","},
		{"Cache-Control: ", "d#=1", ","},
		{"Connection: ", "h#", ","},
		{"Cookie: ", "c#=1", "; "},
		{"Forwarded: ", "for=_#", ","},
		{"If-None-Match: ", `"#"`, ","},
		{"Range: bytes=", "#-#", ","},
		{"Via: ", "1.1 p#", ","},
		{"X-Forwarded-For: ", "127.0.0.1", ","},
		{"", "H#: 1", "\n"},
		{"", "H#: 1\nConnection: H#", "\n"},
	} {
		for _, method := range []string{http.MethodGet, http.MethodPost} {
			growth.Check(t, growth.Case{
				Name: method + " " + shape[0] + shape[1], N: 300, Want: growth.Linear,
				Prepare: func(t *testing.T, _ *fake.Store, n int) func() {
					return prepareRequests(t, method, shape[0]+growth.Repeat(shape[1], shape[2], n))
				},
			})
		}
	}
}

// prepareRequests returns a function that sends a request twice. text is its URL, or else its header.
func prepareRequests(t *testing.T, method, text string) func() {
	p := newLocalProxy(t, func(*http.Request) *http.Response {
		return localResponse(http.StatusOK, []byte("page"),
			"Cache-Control: public, max-age=60", `Etag: "a"`, "Vary: Accept-Encoding, Accept-Language")
	})
	target, header := text, http.Header{}
	if !strings.HasPrefix(text, "/") {
		target = "/"
		set(header, strings.Split(text, "\n")...)
	}
	return func() {
		for range 2 {
			r := httptest.NewRequestWithContext(t.Context(), method, target, nil)
			r.Header, r.RemoteAddr = header.Clone(), "127.0.0.1:1"
			p.ServeHTTP(httptest.NewRecorder(), r)
		}
	}
}
