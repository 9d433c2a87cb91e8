package httpcache_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"time"

	"klatch/module/proxy/internal/httpcache"
)

var (
	policy = httpcache.New(httpcache.Options{})
	noon   = time.Date(2026, time.May, 4, 12, 0, 0, 0, time.UTC)
)

// response returns a response with the given header, stored at noon.
func response(header http.Header) *httpcache.Response {
	return policy.Store(httpcache.Exchange{
		Method: http.MethodGet, Request: http.Header{}, Status: http.StatusOK, Header: header,
		Requested: noon, Received: noon,
	}).Response
}

// This example is a minimal cache that keeps one response per URL and never evicts.
func Example() {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=60")
		fmt.Fprint(w, "hello")
	}))
	defer origin.Close()

	type entry struct {
		responses []*httpcache.Response
		body      string
	}
	entries := map[string]entry{}
	get := func(r *http.Request) (body, status string) {
		key := httpcache.Key("http", r.Host, r.URL)
		known := entries[key]
		stored := httpcache.Select(known.responses, r.Header)
		decision := policy.Reuse(r.Method, r.Header, stored, time.Now())
		if decision.Action == httpcache.Use {
			return known.body, httpcache.Status{Cache: "demo"}.String()
		}
		x := httpcache.Exchange{Method: r.Method, Request: r.Header, Requested: time.Now()}
		reply, err := http.Get(origin.URL + r.URL.Path)
		if err != nil {
			return "", err.Error()
		}
		defer reply.Body.Close()
		x.Received, x.Status, x.Header = time.Now(), reply.StatusCode, reply.Header
		fmt.Fscan(reply.Body, &body)
		if storage := policy.Store(x); storage.Response != nil {
			entries[key] = entry{[]*httpcache.Response{storage.Response}, body}
		}
		return body, httpcache.Status{Cache: "demo", Forward: decision.Forward}.String()
	}
	for range 2 {
		fmt.Println(get(httptest.NewRequest(http.MethodGet, "http://shop.example/", nil)))
	}
	// Output:
	// hello demo; fwd=uri-miss
	// hello demo; hit
}

func ExampleKey() {
	target := &url.URL{Path: "/products", RawQuery: "page=2"}
	fmt.Println(httpcache.Key("https", "Shop.example:443", target))
	// Output: https://shop.example/products?page=2
}

func ExampleSelect() {
	store := func(language string) *httpcache.Response {
		return policy.Store(httpcache.Exchange{
			Method: http.MethodGet, Request: http.Header{"Accept-Language": {language}}, Status: http.StatusOK,
			Header: http.Header{
				"Cache-Control": {"max-age=60"}, "Vary": {"Accept-Language"}, "Content-Language": {language},
			},
			Requested: noon, Received: noon,
		}).Response
	}
	variants := []*httpcache.Response{store("de"), store("en")}
	fmt.Println(httpcache.Select(variants, http.Header{"Accept-Language": {"en"}}).Header.Get("Content-Language"))
	fmt.Println(httpcache.Select(variants, http.Header{"Accept-Language": {"fr"}}) == nil)
	// Output:
	// en
	// true
}

func ExamplePolicy_Store() {
	for _, control := range []string{"max-age=60", "private"} {
		storage := policy.Store(httpcache.Exchange{
			Method: http.MethodGet, Request: http.Header{}, Status: http.StatusOK,
			Header:    http.Header{"Cache-Control": {control}},
			Requested: noon, Received: noon,
		})
		fmt.Printf("%s: %t %q\n", control, storage.Response != nil, storage.Reason)
	}
	// Output:
	// max-age=60: true ""
	// private: false "private"
}

func ExamplePolicy_Reuse() {
	stored := response(http.Header{"Cache-Control": {"max-age=60"}, "Etag": {`"v1"`}})
	for _, later := range []time.Duration{10 * time.Second, 2 * time.Minute} {
		decision := policy.Reuse(http.MethodGet, http.Header{}, stored, noon.Add(later))
		fmt.Println(decision.Action == httpcache.Use, decision.Action == httpcache.Validate, decision.TTL)
	}
	// Output:
	// true false 50s
	// false true -1m0s
}

func ExamplePolicy_OnError() {
	stored := response(http.Header{"Cache-Control": {"max-age=60, stale-if-error=3600"}})
	action := policy.OnError(http.Header{}, stored, http.StatusServiceUnavailable, noon.Add(10*time.Minute))
	fmt.Println(action == httpcache.Use)
	// Output: true
}

func ExampleConditional() {
	stored := response(http.Header{"Cache-Control": {"max-age=60"}, "Etag": {`"v1"`}})
	fmt.Println(httpcache.Conditional(http.Header{"Accept": {"text/html"}}, stored))
	// Output: map[Accept:[text/html] If-None-Match:["v1"]]
}

func ExamplePolicy_Freshen() {
	stored := response(http.Header{"Cache-Control": {"max-age=60"}, "Etag": {`"v1"`}})
	later := noon.Add(time.Hour)
	reply, keep := policy.Freshen(stored, httpcache.Exchange{
		Method: http.MethodGet, Request: http.Header{}, Status: http.StatusNotModified,
		Header:    http.Header{"Etag": {`"v1"`}},
		Requested: later, Received: later,
	})
	fmt.Println(reply.Status, keep.TTL(later))
	// Output: 200 1m0s
}

func ExamplePolicy_FreshenFromHead() {
	stored := response(http.Header{"Cache-Control": {"max-age=60"}, "Etag": {`"v1"`}})
	updated := policy.FreshenFromHead(stored, httpcache.Exchange{
		Method: http.MethodHead, Request: http.Header{}, Status: http.StatusOK, Header: http.Header{"Etag": {`"v2"`}},
		Requested: noon, Received: noon,
	})
	fmt.Println(updated == nil) // the body has changed: remove the stored response
	// Output: true
}

func ExamplePolicy_Restore() {
	stored := response(http.Header{"Cache-Control": {"max-age=60"}})
	head := stored.Head // can be persisted across restarts
	fmt.Println(policy.Restore(head).TTL(noon))
	// Output: 1m0s
}

func ExamplePolicy_Credentials() {
	for _, header := range []http.Header{
		{"Accept": {"*/*"}}, {"Cookie": {"session=1"}}, {"Authorization": {"Bearer x"}},
	} {
		fmt.Println(policy.Credentials(header))
	}
	// Output:
	// 0
	// 2
	// 3
}

func ExamplePolicy_PrepareRequest() {
	policy := httpcache.New(httpcache.Options{Surrogate: "demo"})
	header := http.Header{"Cookie": {"theme=dark"}}
	policy.PrepareRequest(header)
	fmt.Println(header)
	// Output: map[Cookie:[theme=dark] Surrogate-Capability:[demo="Surrogate/1.0"]]
}

func ExamplePolicy_PrepareResponse() {
	policy := httpcache.New(httpcache.Options{Surrogate: "demo"})
	header := http.Header{"Cache-Control": {"no-cache"}, "Surrogate-Control": {"max-age=60"}}
	policy.PrepareResponse(header)
	fmt.Println(header)
	// Output: map[Cache-Control:[no-cache]]
}

func ExampleResponse_Reply() {
	const body = "0123456789"
	stored := response(http.Header{"Cache-Control": {"max-age=60"}, "Content-Type": {"text/plain"}})
	header := http.Header{}
	request := http.Header{"Range": {"bytes=2-4"}}
	reply := stored.Reply(header, http.MethodGet, request, int64(len(body)), noon.Add(10*time.Second))
	fmt.Println(reply.Status, header.Get("Content-Range"), "Age:", header.Get("Age"))
	for _, piece := range reply.Pieces {
		fmt.Println(body[piece.Offset : piece.Offset+piece.Length])
	}
	// Output:
	// 206 bytes 2-4/10 Age: 10
	// 234
}

func ExampleResponse_Expire() {
	stored := response(http.Header{"Cache-Control": {"max-age=60, stale-while-revalidate=30"}})
	stale := stored.Expire(noon)
	fmt.Println(policy.Reuse(http.MethodGet, http.Header{}, stale, noon).Action == httpcache.UseAndRefresh)
	// Output: true
}

func ExampleInvalidate() {
	target := &url.URL{Path: "/posts"}
	outdated := httpcache.Invalidate("POST", "https", "blog.example", target, http.StatusCreated, http.Header{
		"Location": {"/posts/7"}, "Cache-Group-Invalidation": {`"front"`},
	})
	fmt.Println(outdated.Keys, outdated.Groups)
	// Output: [https://blog.example/posts https://blog.example/posts/7] [front]
}

func ExampleStatus() {
	fmt.Println(httpcache.Status{Cache: "n1", Forward: httpcache.Stale, Stored: true})
	// Output: n1; fwd=stale; stored
}
