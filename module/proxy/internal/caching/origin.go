package caching

import (
	"net/http"

	"klatch/internal/telemetry/tracing"
	"klatch/module/proxy/internal/httpcache"
	"klatch/module/proxy/internal/upstream"
)

// originClient sends all requests to origins.
type originClient struct {
	*upstream.Client
	opts     *Options
	counters *counters
}

func newOriginClient(opts *Options, counters *counters) *originClient {
	client := upstream.New(upstream.Options{
		Timeout: opts.Timeout, IdleTimeout: opts.IdleTimeout, MaxConnections: opts.MaxConnections,
		Logger: opts.Logger, Problems: opts.Problems,
	})
	return &originClient{Client: client, opts: opts, counters: counters}
}

// call returns the origin's response to a request on behalf of m. The exchange describes it to the caching policy.
func (c *originClient) call(m *miss, request *http.Request) (*http.Response, httpcache.Exchange, error) {
	response, exchange, err := c.send(m, request)
	repeatable := request.Method == http.MethodGet && request.ContentLength == 0
	if err != nil || !repeatable || !httpcache.MayMixCodings(m.client.Header, exchange.Status, exchange.Header) {
		return response, exchange, err
	}
	response.Body.Close()
	whole := request.Clone(request.Context())
	whole.Header.Del("Range")
	whole.Header.Del("If-Range")
	return c.send(m, whole)
}

// send sends one request, counts and traces it, and applies the rules to its response.
func (c *originClient) send(m *miss, request *http.Request) (*http.Response, httpcache.Exchange, error) {
	exchange := httpcache.Exchange{Method: request.Method, Request: m.client.Header, Requested: c.opts.Now()}
	counts := c.counters.of(m.site.Tenant)
	counts.Fetches.Add(1)
	span := tracing.StartCall(request.Context(), "origin", request.Header)
	response, err := c.Do(m.site.Origin, m.site.HealthPath, request)
	if err == nil {
		err = repairResponse(response, request.Method)
	}
	span.Fail(err)
	span.End()
	exchange.Received = c.opts.Now()
	counts.Origin.Observe(exchange.Received.Sub(exchange.Requested))
	if err == nil {
		m.applyResponseRules(response)
		if m.cacheable {
			httpcache.NoteGzipOffer(m.client.Header, response.StatusCode, response.Header)
		}
		exchange.Status, exchange.Header = response.StatusCode, response.Header
	}
	return response, exchange, err
}
