package caching

import (
	"net/http"
	"strings"
	"testing"
)

func TestCacheStatusTellsWhyAResponseWasNotStored(t *testing.T) {
	for want, fields := range map[string][]string{
		"private":      {"Cache-Control: private"},
		"no-store":     {"Cache-Control: no-store"},
		"set-cookie":   {"Cache-Control: max-age=60", "Set-Cookie: sid=1"},
		"vary-any":     {"Cache-Control: max-age=60", "Vary: *"},
		"credentials":  {"Last-Modified: Mon, 01 Jan 1990 00:00:00 GMT"},
		"stale":        {"Cache-Control: public, max-age=0"},
		"too-large":    {"Cache-Control: max-age=60"},
		"no-lifetime":  {"Cache-Control: public"},
		"no-cache":     {"Cache-Control: public, no-cache"},
		"event-stream": {"Cache-Control: no-cache", "Content-Type: text/event-stream"},
	} {
		origin := func(*http.Request) *http.Response {
			response := localResponse(200, make([]byte, 2<<10), fields...)
			if want == "event-stream" {
				response.ContentLength = -1
			}
			return response
		}
		p := newLocalProxy(t, origin, func(o *Options) {
			o.MaxObject = 1 << 10
			o.Details = true
		})
		var request []string
		if want == "credentials" {
			request = []string{"Cookie: sid=1"}
		}
		got := send(p, http.MethodGet, "/tea", request...).Header().Get("Cache-Status")
		if !strings.Contains(got, "detail="+want) {
			t.Errorf("%q: Cache-Status = %s, want the detail %s", fields, got, want)
		}
	}
}
