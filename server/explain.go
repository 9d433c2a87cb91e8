package server

import (
	"context"
	"net/http"
	"time"

	"klatch/cluster"
	"klatch/internal/admin/agent"
	"klatch/internal/http/inbound"
	"klatch/internal/membership/inspect"
	"klatch/internal/node"
	"klatch/internal/server/proxy"
)

// fetchTimeout bounds the fetch of an explained request, and leaves time for the nodes' reports.
const fetchTimeout = 6 * time.Second

// responseCache adapts the proxy to node.ResponseCache.
type responseCache struct{ *proxy.Proxy }

// Explain implements node.ResponseCache.
func (c responseCache) Explain(r *http.Request, upstream *node.Upstream) (report inspect.CacheReport) {
	refusal := proxy.HeadRecorder{Fields: http.Header{}}
	screened(func(_ http.ResponseWriter, r *http.Request) {
		report = c.Proxy.Explain(r, (*proxy.Site)(upstream))
	}).ServeHTTP(&refusal, r)
	if report.Outcome == "" {
		return refusal.Report()
	}
	return report
}

// screened applies the checks that the proxy's listener makes.
func screened(next http.HandlerFunc) http.Handler {
	return inbound.Check(inbound.DropKlatchHeaders(next))
}

// explainer returns the function with which the API and the console explain a request of a tenant.
func (h *host) explainer(peers cluster.Peers) inspect.Explainer {
	return func(ctx context.Context, q inspect.CacheQuery) (x inspect.Explanation, err error) {
		var fetched *inspect.Fetched
		if q.Request.Fetch {
			if fetched, err = h.fetch(ctx, q.Request); err != nil {
				return x, err
			}
		}
		x, err = inspect.Combine(q.Tenant, agent.SurveyAll(ctx, peers, inspect.ExplainMethod, q))
		x.Fetched = fetched
		return x, err
	}
}

// fetch sends a request through this node's proxy, and discards the response body.
func (h *host) fetch(ctx context.Context, q inspect.CacheRequest) (*inspect.Fetched, error) {
	if h.proxy == nil {
		return nil, inspect.ErrNoProxy
	}
	// Without the values of ctx, httputil.ReverseProxy does not panic if the body breaks off.
	own, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	r, err := q.HTTP(own)
	if err != nil {
		return nil, err
	}
	response := proxy.HeadRecorder{Fields: http.Header{}}
	screened(h.proxied().ServeHTTP).ServeHTTP(&response, r)
	if response.Fields["Set-Cookie"] != nil {
		response.Fields.Set("Set-Cookie", "(hidden)")
	}
	return &inspect.Fetched{Status: response.Status, Header: response.Fields}, nil
}
