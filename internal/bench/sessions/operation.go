package sessions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"klatch/internal/bench"
)

// The operations.
const (
	create  = "CREATE"
	refresh = "REFRESH"
	update  = "UPDATE"
	remove  = "DELETE"
)

var (
	operations = []string{create, refresh, update, remove}
	methods    = map[string]string{create: "POST", refresh: "GET", update: "PUT", remove: "DELETE"}
)

const (
	requestTimeout = 30 * time.Second // in addition to -os
	// maxValue is the largest value that an update sends in its URL. Above that, the application generates the value.
	maxValue = 4096
)

// reply is the response body of the application.
type reply struct {
	Node, Session string
	Version       *uint64 `json:",string"`
	Attributes    int
	timing
}

// timing has the timestamps of a request, in Unix µs by the clock of its node.
type timing struct {
	Arrived int64 `json:"came"`
	Loaded  int64 `json:"began"`
	Saved   int64 `json:"ended"`
}

// idleWaits returns how long each request waited for the session while no request was working on it.
func idleWaits(requests []timing) (waits []time.Duration) {
	var work []bench.Span
	for _, r := range requests {
		work = append(work, bench.Span{From: r.Loaded, To: r.Saved})
	}
	work = bench.Union(work)
	for _, r := range requests {
		wait := bench.Span{From: r.Arrived, To: r.Loaded}
		waits = append(waits, time.Duration(wait.Length()-wait.Overlap(work))*time.Microsecond)
	}
	return waits
}

// perform sends one operation on the session in j to the server at base, and verifies the response.
func (r *run) perform(base, op string, j *jar) (got reply, err error) {
	request := bench.Request{Method: methods[op], URL: base + "/app?" + r.query(op).Encode(), JSON: &got}
	cookie, sent := j.get()
	if op != create {
		request.Header = http.Header{"Cookie": {"klatch=" + cookie}}
	}
	response, err := r.sendOnce(request)
	switch {
	case err != nil:
		return got, err
	case got.Version == nil:
		return got, bench.Errorf("BODY", "no version")
	case *got.Version < sent:
		return got, bench.Errorf("STALE", "%s returned version %d to a request with version %d",
			got.Node, *got.Version, sent)
	case op == remove:
		return got, nil
	}
	for _, c := range response.Cookies() {
		if c.Name == "klatch" {
			cookie = c.Value
			j.put(cookie)
		}
	}
	switch {
	case got.Attributes != r.attributes:
		err = bench.Errorf("ATTRIBUTES", "%s returned %d attributes, want %d", got.Node, got.Attributes, r.attributes)
	case op == create && cookie == "":
		err = bench.Errorf("COOKIE", "%s created a session without setting a cookie", got.Node)
	}
	return got, err
}

// sendOnce reports a broken connection, which http.Transport would hide by retrying an idempotent request.
func (r *run) sendOnce(request bench.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context, requestTimeout+time.Duration(r.sleepMs)*time.Millisecond)
	defer cancel()
	var sent, retried atomic.Bool
	response, err := r.Try(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		WroteRequest: func(info httptrace.WroteRequestInfo) { sent.Store(info.Err == nil) },
		GetConn: func(string) {
			if sent.Load() {
				retried.Store(true)
				cancel()
			}
		},
	}), request)
	if retried.Load() {
		return nil, bench.Errorf("TRANSPORT", "the connection broke after the request was sent")
	}
	return response, err
}

func (r *run) query(op string) url.Values {
	query := url.Values{}
	switch op {
	case create:
		query.Set("attributes", fmt.Sprint(r.attributes))
		query.Set("size", fmt.Sprint(r.size))
	case update:
		query.Set("name", fmt.Sprint("a", rand.N(r.attributes)))
		if r.size <= maxValue {
			value := make([]byte, r.size)
			for i := range value {
				value[i] = "abcdefghijklmnopqrstuvwxyz012345"[rand.N(32)]
			}
			query.Set("value", string(value))
		}
	}
	if r.sleepMs > 0 {
		query.Set("sleep", fmt.Sprint(r.sleepMs))
	}
	return query
}
