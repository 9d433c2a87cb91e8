package httpcache

import (
	"testing"
	"time"
)

// Every response also has Cache-Control: max-age=3600, which a valid, non-empty targeted field overrides (RFC 9213,
// section 2.2).
func TestTargetedFields(t *testing.T) {
	for _, test := range []struct {
		about string
		lines []string
		ttl   int // in seconds; -1 if the response is not stored or must be validated
	}{
		{"longer", []string{"CDN-Cache-Control: max-age=7200"}, 7200},
		{"older than its own lifetime", []string{"CDN-Cache-Control: max-age=60", "Age: 1800"}, -1},
		{"no-cache", []string{"CDN-Cache-Control: no-cache"}, -1},
		{"no-store", []string{"CDN-Cache-Control: no-store"}, -1},
		{"private", []string{"CDN-Cache-Control: private"}, -1},
		{"a time of the wrong type", []string{`CDN-Cache-Control: max-age="7200"`}, -1},
		{"a time of the wrong type", []string{"CDN-Cache-Control: max-age=7200.5"}, -1},
		{"a time of the wrong type", []string{"CDN-Cache-Control: max-age=(1 2)"}, -1},
		{"an error anywhere", []string{"CDN-Cache-Control: no-store, &&&"}, 3600},
		{"names have no capitals in a dictionary", []string{"CDN-Cache-Control: No-Store"}, 3600},
		{"empty", []string{"CDN-Cache-Control:"}, 3600},
		{"only unknown directives", []string{"CDN-Cache-Control: none"}, -1},
		{"parameters are ignored", []string{"CDN-Cache-Control: max-age=60;x=1"}, 60},
		{"fields withheld", []string{`CDN-Cache-Control: max-age=60, no-cache="a, b"`}, 60},
		{"false is ignored", []string{"CDN-Cache-Control: max-age=60, no-store=?0"}, 60},
		{
			"of two, the last counts in a dictionary",
			[]string{"CDN-Cache-Control: max-age=60", "CDN-Cache-Control: max-age=70"}, 70,
		},
		{"the first on the list", []string{"Klatch-Cache-Control: max-age=5", "CDN-Cache-Control: max-age=60"}, 5},
		{"the first valid one on the list", []string{"Klatch-Cache-Control: =", "CDN-Cache-Control: max-age=60"}, 60},
		{"not on the list", []string{"Other-Cache-Control: no-store"}, 3600},
	} {
		t.Run(test.about, func(t *testing.T) {
			p := New(Options{})
			storage := p.Store(got(200, append(test.lines, "Cache-Control: max-age=3600", "Expires: {+3600}")...))
			if test.ttl < 0 {
				if storage.Response != nil && p.Reuse("GET", nil, storage.Response, noon).Action == Use {
					t.Errorf("%q is reused", test.lines)
				}
				return
			}
			if storage.Response == nil {
				t.Fatalf("%q is not stored: %s", test.lines, storage.Reason)
			}
			if ttl := storage.Response.TTL(noon); ttl != time.Duration(test.ttl)*time.Second {
				t.Errorf("%q is fresh for %s, want %d s", test.lines, ttl, test.ttl)
			}
		})
	}
}

// See W3C Edge Architecture, section 2.2.
func TestSurrogateControl(t *testing.T) {
	for _, test := range []struct {
		value string
		ttl   int // in seconds; -1 if the response is not stored
	}{
		{"max-age=60", 60},
		{"Max-Age=60, x", 60},
		{"max-age=60;klatch", 60},
		{"max-age=60;other", 3600},
		{"max-age=60;other, max-age=70;klatch", 70},
		{"max-age=60+30", 60},
		{"no-store", -1},
		{"no-store;klatch", -1},
		{"no-store;other", 3600},
		{`content="ESI/1.0"`, 3600},
	} {
		storage := New(Options{Surrogate: "klatch"}).Store(got(200, "Surrogate-Control: "+test.value,
			"Cache-Control: max-age=3600"))
		if stored := storage.Response != nil; stored != (test.ttl >= 0) {
			t.Errorf("%s: stored %t", test.value, stored)
		} else if stored && storage.Response.TTL(noon) != time.Duration(test.ttl)*time.Second {
			t.Errorf("%s: fresh for %s, want %d s", test.value, storage.Response.TTL(noon), test.ttl)
		}
	}
	ttl := mustStore(t, New(Options{}), "Surrogate-Control: no-store", "Cache-Control: max-age=60").TTL(noon)
	if ttl != time.Minute {
		t.Errorf("TTL without Options.Surrogate = %s, want 1m", ttl)
	}
}
