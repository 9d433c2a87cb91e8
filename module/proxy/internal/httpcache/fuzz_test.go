package httpcache

import (
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/dunglas/httpsfv"
)

func FuzzCacheControl(f *testing.F) {
	for _, seed := range []string{
		"max-age=60, no-store", `no-cache="a, b", x="\",", max-age = 1`, `"`, `a="b\`, ",=,",
	} {
		f.Add(seed, seed)
	}
	f.Fuzz(func(t *testing.T, response, request string) {
		header := http.Header{
			"Cache-Control": {response}, "Cdn-Cache-Control": {request}, "Surrogate-Control": {response},
			"Etag": {`"a"`},
		}
		p := New(Options{Surrogate: "klatch"})
		storage := p.Store(Exchange{Method: "GET", Request: http.Header{}, Status: 200, Header: header, Requested: noon,
			Received: noon})
		if storage.Response == nil {
			return
		}
		if ttl := storage.Response.TTL(noon); ttl < 0 || ttl > p.opts.MaxLifetime {
			t.Errorf("TTL = %s, want within [0, MaxLifetime]", ttl)
		}
		p.Reuse("GET", http.Header{"Cache-Control": {request}, "Pragma": {request}}, storage.Response, noon)
	})
}

// A trailing no-store must be found, whatever precedes it.
func FuzzRestrictionIsFound(f *testing.F) {
	f.Add("max-age=60")
	f.Add(`x="a,b"`)
	f.Add(`x="a`)
	f.Fuzz(func(t *testing.T, before string) {
		if !parseControl([]string{before + ",no-store"}).noStore {
			t.Errorf("no-store after %q is not found", before)
		}
	})
}

func FuzzRange(f *testing.F) {
	for _, seed := range []string{"bytes=0-1", "bytes=-5,7-", "bytes=1-2,3-4,", "bytes=99999999999999999999-"} {
		f.Add(seed, int64(10))
	}
	f.Fuzz(func(t *testing.T, field string, size int64) {
		if size < 0 {
			return
		}
		spans, _ := parseRange(field, size)
		for _, s := range spans {
			if s.first < 0 || s.first >= s.end || s.end > size {
				t.Errorf("parseRange(%q, %d) returned invalid span %+v", field, size, s)
			}
		}
	})
}

func FuzzConditions(f *testing.F) {
	f.Add(`"a", W/"b"`, `"b"`)
	f.Fuzz(func(t *testing.T, list, etag string) {
		r := &Response{etag: trim(etag), date: noon}
		r.unmodified(http.Header{"If-None-Match": {list}, "If-Modified-Since": {list}})
		r.matchesIfRange(list)
	})
}

// Two requests match the same stored response exactly when they have the same variant.
func FuzzVary(f *testing.F) {
	f.Add("Foo, Accept", "a, b", "b,a")
	f.Fuzz(func(t *testing.T, vary, one, two string) {
		stored := func(value string) *Response {
			request := http.Header{"Foo": {value}, "Accept": {value}}
			header := http.Header{"Vary": {vary}}
			p := New(Options{})
			return p.Restore(Head{Status: 200, Header: header, Selecting: selectingFields(header["Vary"], request)})
		}
		a, b := stored(one), stored(two)
		matches := a.Matches(http.Header{"Foo": {two}, "Accept": {two}})
		if matches != (a.Variant() == b.Variant()) && !a.once {
			t.Errorf("Vary %q, %q then %q: matches %t", vary, one, two, matches)
		}
	})
}

func FuzzInvalidate(f *testing.F) {
	f.Add("/a", "http://a.example/b", `"g"`)
	f.Fuzz(func(t *testing.T, target, location, group string) {
		parsed, err := url.Parse(target)
		if err != nil {
			return
		}
		header := http.Header{"Location": {location}, "Cache-Group-Invalidation": {group}}
		found := Invalidate("POST", "http", "a.example", parsed, 200, header)
		if slices.ContainsFunc(found.Keys, func(key string) bool { return originOf(key) != "http://a.example" }) {
			t.Errorf("%q and %q invalidate %q", target, location, found.Keys)
		}
	})
}

func FuzzStatus(f *testing.F) {
	f.Add("node", "detail")
	f.Fuzz(func(t *testing.T, cache, detail string) {
		text := Status{Cache: cache, Forward: Miss, Detail: detail}.String()
		if _, err := httpsfv.UnmarshalList([]string{text}); err != nil {
			t.Errorf("parse Cache-Status %s: %v", text, err)
		}
	})
}
