package httpcache

import (
	"reflect"
	"testing"
	"time"
)

// See RFC 9111, section 4.3.1.
func TestConditional(t *testing.T) {
	stored := mustStore(t, New(Options{}), "Cache-Control: max-age=60", `ETag: W/"a"`, "Last-Modified: {-60}")
	request := fields("Accept: text/html", `If-None-Match: "mine"`, "If-Modified-Since: {-5}", "Range: bytes=0-1",
		`If-Range: "mine"`, `If-Match: "mine"`, "If-Unmodified-Since: {-5}")
	before := request.Clone()
	want := fields("Accept: text/html", `If-None-Match: W/"a"`, "If-Modified-Since: {-60}")
	if got := Conditional(request, stored); !reflect.DeepEqual(got, want) {
		t.Errorf("Conditional = %v, want %v", got, want)
	}
	if !reflect.DeepEqual(request, before) {
		t.Error("the client's header was changed")
	}
}

func notModified(at time.Time, lines ...string) Exchange {
	x := got(304, lines...)
	x.Requested, x.Received = at, at
	return x
}

// See RFC 9111, sections 3.2 and 4.3.4.
func TestFreshen(t *testing.T) {
	p := New(Options{})
	stored := mustStore(t, p, "Cache-Control: max-age=60", `ETag: "a"`, "Date: {+0}", "Age: 30",
		"Content-Type: text/plain", "Content-Encoding: gzip", "X-Old: 1", "X-Both: 1", "Vary: Accept")
	updated, keep := p.Freshen(stored, notModified(after(100), `ETag: "a"`, "Date: {+100}",
		"Cache-Control: max-age=70", "Content-Encoding: br",
		"Content-Length: 0", "X-Both: 2", "X-New: 2", "Connection: X-Hop", "X-Hop: 2"))
	want := fields("Cache-Control: max-age=70", `ETag: "a"`, "Date: {+100}", "Content-Type: text/plain",
		"Content-Encoding: gzip", "X-Old: 1", "X-Both: 2", "X-New: 2", "Vary: Accept")
	if updated != keep {
		t.Errorf("Freshen keeps %v, want the served response", keep.Header)
	}
	if !reflect.DeepEqual(updated.Header, want) {
		t.Errorf("updated to %v, want %v", updated.Header, want)
	}
	if ttl := updated.TTL(after(110)); ttl != time.Minute {
		t.Errorf("fresh for %s more, want 1m", ttl)
	}
	if stored.Header.Get("X-Both") != "1" {
		t.Error("the stored response was changed")
	}
}

func TestFreshenIgnoresMismatched304(t *testing.T) {
	const minute = "Cache-Control: max-age=60"
	for _, test := range []struct {
		stored, reply []string
		meant         bool
	}{
		{[]string{minute, `ETag: "a"`}, []string{`ETag: "a"`}, true},
		{[]string{minute, `ETag: W/"a"`}, []string{`ETag: "a"`}, true},
		{[]string{minute, `ETag: "a"`}, []string{`ETag: "b"`}, false},
		{[]string{minute, `ETag: "a"`}, nil, true},
		{[]string{minute, "Last-Modified: {-60}"}, []string{"Last-Modified: {-60}"}, true},
		{[]string{minute, "Last-Modified: {-60}"}, []string{"Last-Modified: {-50}"}, false},
	} {
		p := New(Options{})
		updated, _ := p.Freshen(mustStore(t, p, test.stored...), notModified(noon, test.reply...))
		if (updated != nil) != test.meant {
			t.Errorf("%q, then %q: updated %t", test.stored, test.reply, updated != nil)
		}
	}
}

func TestFreshenWithUnstorable304(t *testing.T) {
	p := New(Options{})
	stored := mustStore(t, p, "Cache-Control: max-age=60", `ETag: "a"`)
	updated, keep := p.Freshen(stored, notModified(noon, "Cache-Control: private"))
	if updated == nil || keep != nil {
		t.Errorf("Freshen = %+v, %+v, want a response and nil", updated, keep)
	}
}

// See RFC 9111, section 4.3.5.
func TestFreshenFromHead(t *testing.T) {
	for _, test := range []struct {
		about  string
		status int
		reply  []string
		want   string // X-A of the updated response; empty if removed
	}{
		{"the same", 200, []string{`ETag: "a"`, "Content-Length: 5", "X-A: 2"}, "2"},
		{"no validator", 200, []string{"X-A: 2"}, "1"},
		{"another entity tag", 200, []string{`ETag: "b"`, "X-A: 2"}, ""},
		{"another length", 200, []string{`ETag: "a"`, "Content-Length: 6"}, ""},
		{"no longer to be stored", 200, []string{`ETag: "a"`, "Cache-Control: no-store"}, ""},
		{"an error", 500, []string{`ETag: "b"`, "X-A: 2"}, "1"},
	} {
		t.Run(test.about, func(t *testing.T) {
			p := New(Options{})
			stored := mustStore(t, p, "Cache-Control: max-age=60", `ETag: "a"`, "Content-Length: 5", "X-A: 1")
			x := got(test.status, test.reply...)
			x.Method = "HEAD"
			var got string
			if r := p.FreshenFromHead(stored, x); r != nil {
				got = r.Header.Get("X-A")
			}
			if got != test.want {
				t.Errorf("X-A is %q, want %q", got, test.want)
			}
		})
	}
}
