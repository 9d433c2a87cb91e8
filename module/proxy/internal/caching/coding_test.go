package caching

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const (
	textURL      = "http://shop.example/page"
	acceptsAll   = "Accept-Encoding: gzip, deflate, br, zstd"
	acceptsGzip  = "Accept-Encoding: gzip"
	modified     = "Fri, 01 Jan 1999 00:00:00 GMT"
	lastModified = "Last-Modified: " + modified
)

var textPage = strings.Repeat("<p>Green tea, black tea and more.</p>\n", 100)

func gzipped(text string) []byte {
	var out bytes.Buffer
	w, _ := gzip.NewWriterLevel(&out, gzip.BestSpeed)
	_, _ = io.WriteString(w, text)
	_ = w.Close()
	return out.Bytes()
}

// decoded returns the body of a response after decompression, or else the text of the error.
func decoded(reply *httptest.ResponseRecorder) string {
	if reply.Header().Get("Content-Encoding") != "gzip" {
		return reply.Body.String()
	}
	r, err := gzip.NewReader(bytes.NewReader(reply.Body.Bytes()))
	if err != nil {
		return err.Error()
	}
	text, err := io.ReadAll(r)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// wantPage checks that a response is textPage in the given coding, which is empty for identity.
func wantPage(t *testing.T, reply *httptest.ResponseRecorder, coding string) {
	t.Helper()
	want := []byte(textPage)
	if coding == "gzip" {
		want = gzipped(textPage)
	}
	if got := reply.Header().Get("Content-Encoding"); got != coding || !bytes.Equal(reply.Body.Bytes(), want) {
		t.Errorf("got %d %.20q in coding %q, want the page in %q", reply.Code, reply.Body, got, coding)
	}
}

// textOrigin serves textPage, with gzip if a GET accepts that.
type textOrigin struct {
	fields  []string // replace the default fields
	fetches atomic.Int64
	request atomic.Pointer[http.Header] // the latest
}

func (o *textOrigin) serve(w http.ResponseWriter, r *http.Request) {
	o.fetches.Add(1)
	o.request.Store(&r.Header)
	set(w.Header(), "Cache-Control: max-age=60", `Etag: "v1"`, "Vary: Accept-Encoding")
	body := []byte(textPage)
	if r.Method == http.MethodGet && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		body = gzipped(textPage)
		w.Header().Set("Content-Encoding", "gzip")
	}
	for _, field := range o.fields {
		name, value, _ := strings.Cut(field, ": ")
		w.Header().Set(name, value)
	}
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body)
}

func TestCompressionByOriginIsKept(t *testing.T) {
	for _, control := range []string{"private", "max-age=60"} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{fields: []string{"Cache-Control: " + control}}
			p := newSimulatedProxy(t, origin.serve)
			for range 2 {
				wantPage(t, send(p, http.MethodGet, textURL, acceptsAll), "gzip")
				wantPage(t, send(p, http.MethodGet, textURL), "")
			}
			send(p, http.MethodPost, textURL, acceptsAll)
			if got := "Accept-Encoding: " + origin.request.Load().Get("Accept-Encoding"); got != acceptsAll {
				t.Errorf("the origin got a POST with %q, want %q", got, acceptsAll)
			}
		})
	}
}

func TestGzipReachesOnlyClientsThatAcceptIt(t *testing.T) {
	for _, vary := range []string{"Vary: Accept-Encoding", "Vary: "} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{fields: []string{vary}}
			nodes, _ := threeProxies(t, origin.serve)
			wantPage(t, send(nodes["n1"], http.MethodGet, textURL, acceptsAll), "gzip")
			wantPage(t, send(nodes["n2"], http.MethodGet, textURL, acceptsGzip), "gzip")
			if got := origin.fetches.Load(); got != 1 {
				t.Errorf("%q: got %d fetches for two spellings, want 1", vary, got)
			}
			wantPage(t, send(nodes["n3"], http.MethodGet, textURL), "")
			wantPage(t, send(nodes["n1"], http.MethodGet, textURL), "")
		})
	}
}

func TestRangesHaveOneCoding(t *testing.T) {
	for _, control := range []string{"private", "max-age=60"} {
		for _, maxObject := range []int{50, 1 << 20} {
			synctest.Test(t, func(t *testing.T) {
				origin := &textOrigin{fields: []string{"Cache-Control: " + control}}
				p := newSimulatedProxy(t, func(w http.ResponseWriter, r *http.Request) {
					if r.Header["Range"] == nil {
						origin.serve(w, r)
						return
					}
					http.ServeContent(w, r, "", time.Time{}, strings.NewReader(textPage))
				}, func(o *Options) { o.MaxObject = maxObject })
				for at := 0; at < 30; at += 10 {
					got := send(p, http.MethodGet, textURL, acceptsGzip, fmt.Sprintf("Range: bytes=%d-%d", at, at+9))
					if want := textPage[at : at+10]; got.Body.String() != want {
						t.Errorf("%s, limit %d: range at %d = %q, want %q", control, maxObject, at, got.Body, want)
					}
					send(p, http.MethodGet, textURL, acceptsGzip)
				}
				// A range must not take the place of the gzip variant.
				wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
			})
		}
	}
}

func TestHeadInAnotherCoding(t *testing.T) {
	for _, c := range []struct {
		fields  []string // of the response to HEAD
		fetches int64
	}{
		{[]string{lastModified}, 2},
		{[]string{lastModified, `Etag: W/"v1"`}, 2},
		{[]string{lastModified, `Etag: "v1-identity"`}, 2},
		{[]string{"Last-Modified: Sat, 02 Jan 1999 00:00:00 GMT"}, 3},
	} {
		synctest.Test(t, func(t *testing.T) {
			origin := &textOrigin{fields: []string{lastModified}}
			p := newSimulatedProxy(t, origin.serve)
			send(p, http.MethodGet, textURL, acceptsGzip)
			origin.fields = c.fields
			send(p, http.MethodHead, textURL, acceptsGzip, "Cache-Control: no-cache")
			wantPage(t, send(p, http.MethodGet, textURL, acceptsGzip), "gzip")
			if got := origin.fetches.Load(); got != c.fetches {
				t.Errorf("HEAD returned %q: got %d origin requests, want %d", c.fields, got, c.fetches)
			}
		})
	}
}
