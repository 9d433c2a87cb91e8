//go:build e2e && linux

package docs

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
)

const (
	lasting = "Cache-Control: max-age=600" // outlasts the test
	// untilStale outlasts a lifetime of one second, also in a cache that counts whole seconds.
	untilStale = 2100 * time.Millisecond
)

// situations lists the table's rows. Run describes what a client observes; want is the description for klatch.
var situations = []struct {
	name, want string
	run        func(*trial) string
}{
	{"The origin stalls once in mid-body", "recovers", stall},
	{"`Set-Cookie` with `max-age` and `no-cache=\"Set-Cookie\"`", "not cached", func(c *trial) string {
		return c.serving(lasting+`, no-cache="Set-Cookie"`, "Set-Cookie: user=ann").reuse()
	}},
	{"`PURGE /` with `X-Cache-Tags-Pattern`", "200, purged", func(c *trial) string {
		return c.serving(lasting, "X-Cache-Tags: p_1").purge("", "/", "X-Cache-Tags-Pattern: ((^|,)p_1(,|$))")
	}},
	{"`PURGE /shop/.*`", "200, purged", func(c *trial) string {
		return c.serving(lasting).purge("", "/"+c.id+"/.*")
	}},
	{"`PURGE` with an unknown `X-Purge-Regex`", "400, not purged", func(c *trial) string {
		return c.serving(lasting).purge("", "/", "X-Purge-Regex: page$")
	}},
	{"`POST` just as the origin's `Keep-Alive: timeout` ends", "200", idleClose},
	{"Stale, with `s-maxage` and `stale-while-revalidate`", "served stale", func(c *trial) string {
		return stale(c, "stale-while-revalidate=600", http.StatusOK)
	}},
	{"Stale, with `s-maxage` and `stale-if-error`; the origin returns 503", "served stale", func(c *trial) string {
		return stale(c, "stale-if-error=600", http.StatusServiceUnavailable)
	}},
	{"`X-Forwarded-User` from a trusted proxy; the page has `max-age`", "separate pages", func(c *trial) string {
		return c.echoing("X-Forwarded-User", lasting).separates("X-Forwarded-User", "ann", "bob")
	}},
	{"Two values of `X-Forwarded-Host`", "separate pages", func(c *trial) string {
		return c.echoing("X-Forwarded-Host", lasting).separates("X-Forwarded-Host", "a.example", "b.example")
	}},
	{"Two values of `X-Forwarded-Prefix`", "separate pages", func(c *trial) string {
		return c.echoing("X-Forwarded-Prefix", lasting).separates("X-Forwarded-Prefix", "/a", "/b")
	}},
	{"`Age: 0, 0`", "cached", func(c *trial) string { return c.serving(lasting, "Age: 0, 0").reuse() }},
	{"`Age: abc`", "cached", func(c *trial) string { return c.serving(lasting, "Age: abc").reuse() }},
	{"A malformed `Expires` (one-digit hour)", "not cached", func(c *trial) string {
		return c.serving("Expires: Thu, 18 Aug 2050 2:01:18 GMT").reuse()
	}},
	{"`Vary: Accept`; quoted parameters that differ in case", "separate pages", func(c *trial) string {
		return c.echoing("Accept", lasting, "Vary: Accept").separates("Accept", `a/b;p="X"`, `a/b;p="x"`)
	}},
	{"The origin sends `Content-Length : 5`", "200", spacedLength},
	{"`OPTIONS` with `Max-Forwards: 0`", "200", func(c *trial) string {
		got := c.serving().send(http.MethodOptions, c.path(), "", "Max-Forwards: 0")
		return either(c.fetches.Load() > 0, "forwarded", got.String())
	}},
	{"`GET /../x`", "forwarded as `/x`", func(c *trial) string { return forwardedPath(c, "/../x") }},
	{"`GET /..%2Fx`", "400", func(c *trial) string { return forwardedPath(c, "/..%2Fx") }},
	{"`Surrogate-Key` in a response", "removed", func(c *trial) string {
		got := c.serving(lasting, "Surrogate-Key: a b").get("")
		return got.or(either(got.header["Surrogate-Key"] == nil, "removed", "sent to visitors"))
	}},
	{"A browser's request fails at the origin", "502, text/html", func(c *trial) string {
		c.handle(func(http.ResponseWriter, *http.Request, int64) { panic(http.ErrAbortHandler) })
		got := c.get("", "Accept: text/html,*/*;q=0.8")
		kind, _, _ := strings.Cut(got.header.Get("Content-Type"), ";")
		return got.String() + ", " + kind
	}},
	{"The origin's own `/healthz`", "forwarded as `/healthz`", func(c *trial) string {
		return forwardedPath(c, "/healthz")
	}},
	{"Two `cart` cookies; the page has `max-age` but no `Vary`", "separate pages", func(c *trial) string {
		return c.echoing("Cookie", lasting).separates("Cookie", "cart=1", "cart=2")
	}},
	{"20 URLs that differ in `gclid`", "1 fetch", func(c *trial) string {
		return c.serving(lasting).count(20, func(i int) reply { return c.get(fmt.Sprint("?gclid=", i)) })
	}},
	{"`/tea?utm_source=mail` after `PURGE /tea`", "200, purged", func(c *trial) string {
		return c.serving(lasting).purge("?utm_source=mail", c.path())
	}},
	{"20 reloads", "1 fetch", func(c *trial) string {
		return c.serving(lasting).count(20, func(int) reply { return c.get("", "Cache-Control: no-cache") })
	}},
	{"One of two origins returns 503", "0 of 10 fail", func(c *trial) string { return failover(c, "/busy/") }},
	{"One of two origins is down", "0 of 10 fail", func(c *trial) string { return failover(c, "/down/") }},
	{"110 KB of HTML that the origin does not compress", "gzip", func(c *trial) string {
		c.handle(func(w http.ResponseWriter, _ *http.Request, _ int64) { respond(w, html(), lasting, htmlType) })
		c.get("", "Accept-Encoding: gzip")
		got := c.get("", "Accept-Encoding: gzip")
		return got.or(either(gunzip(got.body) == html(), "gzip", "uncompressed"))
	}},
	{"Seven spellings of `Accept-Encoding`", "1 fetch", spellings},
	{"10 requests with `Range: bytes=0-` for 2 MB", "1 fetch", func(c *trial) string {
		return download(c, 2e6, 10, "Range: bytes=0-")
	}},
	{"3 requests for 20 MB", "1 fetch", func(c *trial) string { return download(c, 20e6, 3) }},
}

func either(condition bool, yes, no string) string {
	if condition {
		return yes
	}
	return no
}

// or returns the status or failure of an unsuccessful reply, and otherwise result.
func (r reply) or(result string) string { return either(r.status/100 == 2, result, r.String()) }

// reuse reports whether a second request gets the first one's response.
func (c *trial) reuse() string {
	first, second := c.get(""), c.get("")
	return second.or(either(first.body == second.body, "cached", "not cached"))
}

// separates reports whether requests with different values of a field get their own pages from an echoing origin.
func (c *trial) separates(name, a, b string) string {
	if got := c.get("", name+": "+a); got.body != a {
		return got.or("header lost")
	}
	got := c.get("", name+": "+b)
	return got.or(either(got.body == b, "separate pages", "**the first one's page**"))
}

// purge caches the page with a query, sends a PURGE, and reports its status and effect.
func (c *trial) purge(query, target string, fields ...string) string {
	before := c.get(query)
	if c.get(query).body != before.body {
		return "not cached"
	}
	status := c.send("PURGE", target, "", fields...)
	return status.String() + either(c.get(query).body == before.body, ", not purged", ", purged")
}

// count sends requests one after the other, and reports how many reached the origin.
func (c *trial) count(requests int, send func(i int) reply) string {
	for i := range requests {
		if failure := send(i).or(""); failure != "" {
			return failure
		}
	}
	n := c.fetches.Load()
	return fmt.Sprint(n, either(n == 1, " fetch", " fetches"))
}

func stall(c *trial) string {
	c.handle(func(w http.ResponseWriter, r *http.Request, n int64) {
		respond(w, strings.Repeat("x", 5000), lasting, "Content-Length: 10000")
		if n == 1 {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
			return
		}
		respond(w, strings.Repeat("x", 5000))
	})
	c.get("")
	return c.get("").or("recovers")
}

// idleClose forces the race in which the origin closes an idle connection while a request is on its way.
func idleClose(c *trial) string {
	var idle atomic.Value
	c.handle(func(w http.ResponseWriter, r *http.Request, _ int64) {
		if idle.Swap(r.RemoteAddr) == r.RemoteAddr {
			panic(http.ErrAbortHandler)
		}
		respond(w, "saved", "Keep-Alive: timeout=2")
	})
	c.send(http.MethodPost, "/idle/form", "a=1")
	time.Sleep(2 * time.Second)
	return c.send(http.MethodPost, "/idle/form", "a=2").String()
}

// stale requests a stale page from an origin that now responds with status.
func stale(c *trial, directive string, status int) string {
	c.handle(func(w http.ResponseWriter, _ *http.Request, n int64) {
		if n == 1 {
			// The validator gets the page stored even if it is already stale on arrival.
			respond(w, "old", "Cache-Control: s-maxage=1, "+directive, `Etag: "1"`)
		} else {
			w.WriteHeader(status)
		}
	})
	c.get("")
	time.Sleep(untilStale)
	got := c.get("")
	return got.or(either(got.body == "old", "served stale", "waits for the origin"))
}

func spacedLength(c *trial) string {
	c.handle(func(w http.ResponseWriter, _ *http.Request, _ int64) {
		connection, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		defer connection.Close()
		_, _ = io.WriteString(connection, "HTTP/1.1 200 OK\r\nContent-Length : 5\r\n\r\nhello")
		_, _ = connection.Read(make([]byte, 1)) // until the proxy closes or reuses the connection
	})
	got := c.get("")
	return got.or(either(got.body == "hello", "200", "wrong body"))
}

func forwardedPath(c *trial, target string) string {
	c.handle(func(w http.ResponseWriter, r *http.Request, _ int64) { respond(w, r.RequestURI) })
	got := c.send(http.MethodGet, target, "")
	return got.or("forwarded as `" + got.body + "`")
}

func failover(c *trial, prefix string) string {
	c.serving()
	failed := 0
	for i := range 10 {
		if c.send(http.MethodGet, fmt.Sprint(prefix, i), "").status != http.StatusOK {
			failed++
		}
	}
	return fmt.Sprint(failed, " of 10 fail")
}

const htmlType = "Content-Type: text/html"

func html() string { return strings.Repeat("<p>Tea</p>\n", 10_000) }

// gunzip returns the decompressed body, or "" if it is not valid gzip.
func gunzip(body string) string {
	reader, err := gzip.NewReader(strings.NewReader(body))
	if err != nil {
		return ""
	}
	text, err := io.ReadAll(reader)
	return either(err == nil, string(text), "")
}

func spellings(c *trial) string {
	c.handle(func(w http.ResponseWriter, r *http.Request, _ int64) {
		set(w.Header(), lasting, htmlType, "Vary: Accept-Encoding")
		if !strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
			respond(w, html())
			return
		}
		set(w.Header(), "Content-Encoding: gzip")
		compressor := gzip.NewWriter(w)
		_, _ = io.WriteString(compressor, html())
		_ = compressor.Close()
	})
	all := []string{
		"gzip", "gzip, deflate", "deflate, gzip", "gzip, deflate, br", "gzip, deflate, br, zstd", "br, gzip",
		"gzip;q=1.0, identity;q=0.5",
	}
	return c.count(len(all), func(i int) reply { return c.get("", "Accept-Encoding: "+all[i]) })
}

// download requests a file from an origin that honors Range.
func download(c *trial, size, requests int, fields ...string) string {
	file := make([]byte, size)
	c.handle(func(w http.ResponseWriter, r *http.Request, _ int64) {
		set(w.Header(), lasting, "Content-Type: video/mp4", `Etag: "1"`)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(file))
	})
	return c.count(requests, func(int) reply {
		got := c.get("", fields...)
		if got.status != 0 && len(got.body) != size {
			return reply{body: "wrong body"}
		}
		return got
	})
}
