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

// call sends a request to the origin on behalf of m, and counts and traces it. The exchange describes the
// response to the caching policy.
func (c *originClient) call(m *miss, request *http.Request) (*http.Response, httpcache.Exchange, error) {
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
		exchange.Status, exchange.Header = response.StatusCode, response.Header
	}
	return response, exchange, err
}
