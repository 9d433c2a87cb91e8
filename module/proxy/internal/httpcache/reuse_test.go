package httpcache

import (
	"net/http"
	"testing"
	"time"
)

func TestReuse(t *testing.T) {
	const minute, etag = "Cache-Control: max-age=60", `ETag: "a"`
	for _, test := range []struct {
		section string
		stored  []string
		after   int // age of the response at request time, in seconds
		request []string
		action  Action
		forward Forward
	}{
		{"9111 4.2: fresh", []string{minute}, 59, nil, Use, ""},
		{"9111 4.2: stale at its lifetime", []string{minute}, 60, nil, Validate, Stale},
		{"9111 4.3: stale with a validator", []string{minute, etag}, 60, nil, Validate, Stale},
		{"9111 5.2.2.4: no-cache", []string{"Cache-Control: max-age=60, no-cache", etag}, 0, nil, Validate, Stale},
		{
			"9111 5.2.2.4: no-cache for one field only", []string{`Cache-Control: max-age=60, no-cache="x"`}, 0, nil,
			Use, "",
		},
		{"9111 5.2.1.1: max-age", []string{minute, etag}, 10, []string{"Cache-Control: max-age=9"}, Validate, Request},
		{"9111 5.2.1.1: max-age reached", []string{minute, etag}, 10, []string{"Cache-Control: max-age=10"}, Use, ""},
		{
			"8246 2: a reload of an immutable response", []string{"Cache-Control: max-age=60, immutable", etag}, 10,
			[]string{"Cache-Control: max-age=0"}, Use, "",
		},
		{
			"8246 2: a forced reload of an immutable response", []string{"Cache-Control: max-age=60, immutable", etag},
			10, []string{"Cache-Control: no-cache"}, Validate, Request,
		},
		{
			"8246 2: immutable, but stale", []string{"Cache-Control: max-age=60, immutable", etag}, 60, nil, Validate,
			Stale,
		},
		{
			"9111 5.2.1.3: min-fresh", []string{minute, etag}, 10, []string{"Cache-Control: min-fresh=51"}, Validate,
			Request,
		},
		{"9111 5.2.1.3: min-fresh met", []string{minute, etag}, 10, []string{"Cache-Control: min-fresh=50"}, Use, ""},
		{"9111 5.2.1.2: max-stale", []string{minute, etag}, 70, []string{"Cache-Control: max-stale=10"}, Use, ""},
		{
			"9111 5.2.1.2: max-stale passed", []string{minute, etag}, 71, []string{"Cache-Control: max-stale=10"},
			Validate, Stale,
		},
		{
			"9111 5.2.1.2: max-stale of any length", []string{minute, etag}, 7000, []string{"Cache-Control: max-stale"},
			Use, "",
		},
		{
			"9111 5.2.1.2: max-stale that the origin forbids",
			[]string{"Cache-Control: max-age=60, must-revalidate", etag}, 61, []string{"Cache-Control: max-stale"},
			Validate, Stale,
		},
		{"9111 5.2.1.4: no-cache", []string{minute, etag}, 0, []string{"Cache-Control: no-cache"}, Validate, Request},
		{"9111 5.2.1.5: no-store is about storing", []string{minute}, 0, []string{"Cache-Control: no-store"}, Use, ""},
		{"9111 5.2.1.7: only-if-cached", []string{minute}, 0, []string{"Cache-Control: only-if-cached"}, Use, ""},
		{
			"9111 5.2.1.7: only-if-cached, stale", []string{minute, etag}, 60,
			[]string{"Cache-Control: only-if-cached"}, Refuse, Stale,
		},
		{"9111 5.4: Pragma", []string{minute, etag}, 0, []string{"Pragma: x, No-Cache"}, Validate, Request},
		{
			"9111 5.4: Pragma beside Cache-Control", []string{minute, etag}, 0,
			[]string{"Pragma: no-cache", "Cache-Control: x"}, Use, "",
		},
		{
			"5861 3: within stale-while-revalidate",
			[]string{"Cache-Control: max-age=60, stale-while-revalidate=5", etag}, 64, nil, UseAndRefresh, "",
		},
		{
			"5861 3: after stale-while-revalidate",
			[]string{"Cache-Control: max-age=60, stale-while-revalidate=5", etag}, 65, nil, Validate, Stale,
		},
		{
			"5861 3: the client refuses stale responses",
			[]string{"Cache-Control: max-age=60, stale-while-revalidate=5", etag}, 61,
			[]string{"Cache-Control: max-age=100"}, Validate, Stale,
		},
		{
			"9111 4.2.4: must-revalidate is stronger",
			[]string{"Cache-Control: max-age=60, stale-while-revalidate=5, must-revalidate", etag}, 61, nil, Validate,
			Stale,
		},
		{
			"5861 3: an explicit window overrides s-maxage",
			[]string{"Cache-Control: s-maxage=60, stale-while-revalidate=5", etag}, 61, nil, UseAndRefresh, "",
		},
		{
			"9111 5.2.2.10: s-maxage implies proxy-revalidate outside that window",
			[]string{"Cache-Control: s-maxage=60, stale-while-revalidate=5", etag}, 66,
			[]string{"Cache-Control: max-stale"}, Validate, Stale,
		},
	} {
		t.Run(test.section, func(t *testing.T) {
			p := New(Options{})
			d := p.Reuse("GET", fields(test.request...), mustStore(t, p, test.stored...), after(test.after))
			if d.Action != test.action || d.Forward != test.forward {
				t.Errorf("action %d, fwd %q; want %d, %q", d.Action, d.Forward, test.action, test.forward)
			}
		})
	}
}

func TestReuseWithoutStoredResponse(t *testing.T) {
	p := New(Options{})
	for _, test := range []struct {
		method, control string
		want            Decision
	}{
		{"GET", "", Decision{Action: Fetch, Forward: URIMiss}},
		{"HEAD", "", Decision{Action: Fetch, Forward: URIMiss}},
		{"GET", "only-if-cached", Decision{Action: Refuse, Forward: URIMiss}},
		{"POST", "", Decision{Action: Fetch, Forward: Method}},
	} {
		if d := p.Reuse(test.method, fields("Cache-Control: "+test.control), nil, noon); d != test.want {
			t.Errorf("%s %s: %+v, want %+v", test.method, test.control, d, test.want)
		}
	}
	if d := p.Reuse("POST", nil, mustStore(t, p, "Cache-Control: max-age=60"), noon); d.Action != Fetch {
		t.Errorf("Reuse(POST) = %+v, want Fetch", d)
	}
}

func TestOnError(t *testing.T) {
	const etag = `ETag: "a"`
	for _, test := range []struct {
		section string
		control string
		after   int // age of the response at request time, in seconds
		request []string
		status  int // the origin's status, or 0 for no response
		want    Action
	}{
		{"5861 4: an error within the window", "max-age=60, stale-if-error=30", 90, nil, 503, Use},
		{"5861 4: no response within the window", "max-age=60, stale-if-error=30", 90, nil, 0, Use},
		{"5861 4: an error past the window", "max-age=60, stale-if-error=30", 91, nil, 503, Fetch},
		{"5861 4: no response past the window", "max-age=60, stale-if-error=30", 91, nil, 0, Fetch},
		{"5861 4: a window of 0 seconds", "max-age=60, stale-if-error=0", 61, nil, 0, Fetch},
		{"5861 4: a 404 is no failure of the origin", "max-age=60, stale-if-error=30", 61, nil, 404, Fetch},
		{"5861 4: the client's window", "max-age=60", 90, []string{"Cache-Control: stale-if-error=30"}, 500, Use},
		{"9111 4.2.4: no response, no directive", "max-age=60", 61, nil, 0, Use},
		{"9111 4.2.4: no response for longer than StaleIfError", "max-age=60", 361, nil, 0, Fetch},
		{"9111 4.2.4: an error, no directive", "max-age=60", 61, nil, 503, Fetch},
		{"9111 5.2.2.2: must-revalidate", "max-age=60, stale-if-error=30, must-revalidate", 61, nil, 0, Refuse},
		{"9111 5.2.2.8: proxy-revalidate", "max-age=60, stale-if-error=30, proxy-revalidate", 61, nil, 0, Refuse},
		{"9111 5.2.2.10: s-maxage", "s-maxage=60", 61, nil, 0, Refuse},
		{"5861 4: s-maxage, by client", "s-maxage=60", 61, []string{"Cache-Control: stale-if-error=30"}, 0, Refuse},
		{"5861 4: s-maxage within the window", "s-maxage=60, stale-if-error=30", 61, nil, 0, Use},
		{"5861 4: s-maxage and an error within the window", "s-maxage=60, stale-if-error=30", 61, nil, 503, Use},
		{"5861 4: s-maxage past the window", "s-maxage=60, stale-if-error=30", 91, nil, 0, Refuse},
		{"9111 5.2.2.4: no-cache", "max-age=60, no-cache", 1, nil, 0, Refuse},
		{"9111 4.3.3: the origin's own error is passed on", "max-age=60, must-revalidate", 61, nil, 503, Fetch},
		{
			"9111 5.2.2.2: a forced reload of a fresh response", "max-age=60, must-revalidate", 10,
			[]string{"Cache-Control: no-cache"}, 0, Use,
		},
	} {
		t.Run(test.section, func(t *testing.T) {
			p := New(Options{})
			stored := mustStore(t, p, "Cache-Control: "+test.control, etag)
			if got := p.OnError(fields(test.request...), stored, test.status, after(test.after)); got != test.want {
				t.Errorf("%s, %d: action %d, want %d", test.control, test.status, got, test.want)
			}
		})
	}
	if got := New(Options{}).OnError(nil, nil, 0, noon); got != Fetch {
		t.Errorf("OnError without a stored response = %d, want Fetch", got)
	}
}

// Purges are retained only slightly longer than MaxLifetime, so no response may outlive it.
func TestReuseHonorsMaxLifetime(t *testing.T) {
	const hour = 3600
	p := New(Options{MaxLifetime: time.Hour})
	for _, control := range []string{
		"max-age=99999", "max-age=60, stale-while-revalidate=99999, stale-if-error=99999", "no-cache",
	} {
		x := got(200, "Cache-Control: "+control, `ETag: "a"`)
		x.Requested = after(-10)
		stored := p.Store(x).Response
		if keep := stored.KeepFor(); keep > (hour-10)*time.Second {
			t.Errorf("%s: KeepFor = %s, want at most MaxLifetime from the request", control, keep)
		}
		for _, request := range []string{"", "Cache-Control: max-stale"} {
			if d := p.Reuse("GET", fields(request), stored, after(hour-9)); d.Action != Fetch {
				t.Errorf("%s, %q: action = %d, want Fetch", control, request, d.Action)
			}
		}
		if action := p.OnError(nil, stored, 0, after(hour-9)); action != Fetch {
			t.Errorf("%s: OnError = %d, want Fetch", control, action)
		}
	}
}

func BenchmarkHit(b *testing.B) {
	p := New(Options{})
	variants := []*Response{mustStore(b, p, "Cache-Control: max-age=60", "Vary: Accept-Encoding", `ETag: "a"`)}
	variants[0].vary[0].lines = []string{"gzip, br"}
	for name, request := range map[string]http.Header{
		"plain":  fields("Accept: text/html", "Accept-Encoding: gzip, br", "User-Agent: x"),
		"reload": fields("Accept: text/html", "Accept-Encoding: gzip, br", "Cache-Control: max-age=60"),
	} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if p.Reuse("GET", request, Select(variants, request), noon).Action != Use {
					b.Fatal("no hit")
				}
			}
		})
	}
}

func TestHitsDoNotAllocate(t *testing.T) {
	p := New(Options{})
	x := got(200, "Cache-Control: max-age=60", "Vary: Accept-Encoding")
	x.Request = fields("Accept-Encoding: gzip, br", "Cache-Control: max-age=60", "Pragma: no-cache", "Cf-Ray: 1")
	variants := []*Response{p.Store(x).Response}
	if n := testing.AllocsPerRun(100, func() {
		if p.Reuse("GET", x.Request, Select(variants, x.Request), noon).Action != Use {
			t.Fatal("no hit")
		}
	}); n > 0 {
		t.Errorf("allocations = %v, want 0", n)
	}
}
