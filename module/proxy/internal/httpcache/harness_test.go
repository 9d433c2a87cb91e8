package httpcache

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

// noon is the arrival time of all test responses.
var noon = time.Date(2026, time.May, 4, 12, 0, 0, 0, time.UTC)

func httpDate(at time.Time) string { return at.Format(http.TimeFormat) }

// fields builds a header from "Name: value" lines. A placeholder such as {+60} expands to the date 60 seconds after
// noon.
func fields(lines ...string) http.Header {
	header := http.Header{}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, ":")
		if before, rest, ok := strings.Cut(value, "{"); ok {
			offset, after, _ := strings.Cut(rest, "}")
			seconds, err := time.ParseDuration(strings.TrimPrefix(offset, "+") + "s")
			if err != nil {
				panic(err)
			}
			value = before + httpDate(noon.Add(seconds)) + after
		}
		header.Add(name, strings.TrimSpace(value))
	}
	return header
}

// got returns the exchange for a plain GET and its response, received at noon.
func got(status int, response ...string) Exchange {
	return Exchange{
		Method: http.MethodGet, Request: http.Header{}, Status: status, Header: fields(response...),
		Requested: noon, Received: noon,
	}
}

// mustStore stores a 200 response with the given fields, or fails the test.
func mustStore(t testing.TB, p *Policy, response ...string) *Response {
	t.Helper()
	storage := p.Store(got(http.StatusOK, response...))
	if storage.Response == nil {
		t.Fatalf("%q is not stored: %s", response, storage.Reason)
	}
	return storage.Response
}

func after(seconds int) time.Time { return noon.Add(time.Duration(seconds) * time.Second) }
