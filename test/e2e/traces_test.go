//go:build e2e

package e2e

import (
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	trace "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"klatch/internal/testkit/testcluster"
)

// spans is a fake OpenTelemetry collector.
type spans struct {
	mu      sync.Mutex // guards the fields below
	all     []*trace.Span
	service string
}

func (s *spans) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a truncated body fails to decode below
	var sent collector.ExportTraceServiceRequest
	if r.URL.Path != "/v1/traces" || proto.Unmarshal(body, &sent) != nil {
		panic("not a request to a collector")
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, resource := range sent.ResourceSpans {
		for _, one := range resource.Resource.Attributes {
			if one.Key == "service.name" {
				s.service = one.Value.GetStringValue()
			}
		}
		for _, scope := range resource.ScopeSpans {
			s.all = append(s.all, scope.Spans...)
		}
	}
}

// trace returns two maps keyed by span name for the given trace: each span's parent name, and its ID.
func (s *spans) trace(id string) (tree, ids map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := map[string]string{}
	for _, span := range s.all {
		names[string(span.SpanId)] = span.Name
	}
	tree, ids = map[string]string{}, map[string]string{}
	for _, span := range s.all {
		if hex.EncodeToString(span.TraceId) == id {
			tree[span.Name], ids[span.Name] = names[string(span.ParentSpanId)], hex.EncodeToString(span.SpanId)
		}
	}
	return tree, ids
}

func TestTracesPropagateFromClientToOrigin(t *testing.T) {
	t.Parallel()
	var found spans
	endpoint := httptest.NewServer(&found)
	t.Cleanup(endpoint.Close)
	parents := make(chan string, 1)
	origin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		parents <- r.Header.Get("Traceparent") + r.Header.Get("X-Request-Id")
	}))
	defer origin.Close()
	n := newNodes(t, 1)[0]
	n.Env = []string{
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + endpoint.URL, "OTEL_SERVICE_NAME=shop", "OTEL_BSP_SCHEDULE_DELAY=100",
	}
	n.startOn(testcluster.SQLite(t), "--origin", origin.URL)
	n.WaitReady()
	path, _ := n.create(`{}`)

	expect := func(number int, do func(header string), want map[string]string) (id string, ids map[string]string) {
		t.Helper()
		id = fmt.Sprintf("%032x", 0xabc0+number)
		do("Traceparent: 00-" + id + "-00f067aa0ba902b7-01")
		testcluster.Eventually(t, func() error {
			tree, all := found.trace(id)
			for name, parent := range want {
				if got, ok := tree[name]; !ok || got != parent {
					return fmt.Errorf("%q should be a part of %q: %v", name, parent, tree)
				}
			}
			ids = all
			return nil
		})
		return id, ids
	}
	id, ids := expect(1, func(header string) {
		send(t, http.MethodGet, "http://"+n.Proxy+"/", "", []int{http.StatusOK}, header, "X-Request-Id: r1")
	},
		map[string]string{"GET": "", "origin": "GET"})
	if parent := <-parents; parent != "00-"+id+"-"+ids["origin"]+"-01r1" {
		t.Errorf("the origin got the parent and the request id %q, want the span %s of the trace %s, and r1",
			parent, ids["origin"], id)
	}
	expect(2, func(header string) {
		n.do(http.MethodGet, path+"?consistency=latest", "", []int{http.StatusOK}, header)
	},
		map[string]string{"GET": "", "load session": "GET", "store get": "load session"})
	expect(3, func(header string) { n.do(http.MethodPatch, path, `{"x":1}`, []int{http.StatusOK}, header) },
		map[string]string{"PATCH": "", "save session": "PATCH", "store put": "save session"})
	n.do(http.MethodPost, path+"/lock", `{}`, []int{http.StatusOK, http.StatusCreated})
	expect(4, func(header string) {
		n.do(http.MethodPost, path+"/lock", `{"wait":"100ms"}`, []int{http.StatusLocked}, header)
	},
		map[string]string{"POST": "", "wait for a lock": "POST"})
	if found.service != "shop" {
		t.Errorf("the spans are of the service %q", found.service)
	}
}
