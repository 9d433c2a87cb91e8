package cachetest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
)

// ranges (C9) checks that range requests are served from the stored body, and that a partial response is never stored
// as a full one.
func ranges(t *testing.T, cluster *Cluster) {
	c := newClient(t, cluster)
	const path, whole = "/c9", "0123456789"
	cluster.Origin.On(path, text(whole, "Cache-Control: max-age=600", `Etag: "v1"`, "Content-Type: text/plain"))
	c.warm(path)
	fetches := cluster.Origin.Fetches(path)
	for _, r := range []struct {
		fields []string
		status int
		body   string
		span   string
	}{
		{[]string{"Range: bytes=0-2"}, 206, "012", "bytes 0-2/10"},
		{[]string{"Range: bytes=-2"}, 206, "89", "bytes 8-9/10"},
		{[]string{"Range: bytes=3-5"}, 206, "345", "bytes 3-5/10"},
		{[]string{"Range: bytes=7-"}, 206, "789", "bytes 7-9/10"},
		{[]string{"Range: bytes=20-30"}, 416, "", "bytes */10"},
		{[]string{"Range: bytes=0-2", `If-Range: "v1"`}, 206, "012", "bytes 0-2/10"},
		{[]string{"Range: bytes=0-2", `If-Range: "v0"`}, 200, whole, ""},
		{[]string{"Range: lines=0-2"}, 200, whole, ""},
		{[]string{`If-None-Match: "v1"`, "Range: bytes=0-2"}, 304, "", ""},
	} {
		got := c.get(1, path, r.fields...)
		if got.status != r.status || got.body != r.body || got.header.Get("Content-Range") != r.span {
			t.Errorf("%v: got %v, Content-Range %q; want %d %q, %q",
				r.fields, got, got.header.Get("Content-Range"), r.status, r.body, r.span)
		}
	}
	if r := c.get(1, path, "Range: bytes=0-1,8-9"); r.status != 206 ||
		!strings.HasPrefix(r.header.Get("Content-Type"), "multipart/byteranges") ||
		!strings.Contains(r.body, "\r\n\r\n01\r\n") || !strings.Contains(r.body, "\r\n\r\n89\r\n") {
		t.Errorf("two ranges: got %v, %q", r, r.body)
	}
	if n := cluster.Origin.Fetches(path); n != fetches {
		t.Errorf("the origin got %d requests for ranges of a stored body", n-fetches)
	}

	const parts = "/c9/parts"
	cluster.Origin.On(parts, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") == "" {
			text(whole, "Cache-Control: max-age=600")(w, r)
			return
		}
		set(w.Header(), []string{"Cache-Control: max-age=600", "Content-Range: bytes 0-2/10"})
		w.WriteHeader(http.StatusPartialContent)
		_, _ = fmt.Fprint(w, whole[:3])
	})
	for _, fields := range [][]string{{"Range: bytes=0-2"}, nil, {"Range: bytes=0-2"}} {
		want := reply{status: 200, body: whole}
		if fields != nil {
			want = reply{status: 206, body: whole[:3]}
		}
		if r := c.get(0, parts, fields...); r.status != want.status || r.body != want.body {
			t.Errorf("%v: got %v, want %v", fields, r, want)
		}
	}
}
