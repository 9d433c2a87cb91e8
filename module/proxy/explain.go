package proxy

import (
	"context"
	"net/http"
	"time"

	"klatch/internal/admin/agent"
	"klatch/internal/http/inbound"
	"klatch/module/proxy/internal/caching"
	"klatch/module/proxy/internal/inspect"
)

// fetchTimeout bounds the fetch of an explained request, and leaves time for the nodes' reports.
const fetchTimeout = 6 * time.Second

// explain tells how all nodes would handle a valid request, on behalf of a caller who may read the tenant.
func (s *service) explain(ctx context.Context, q inspect.CacheQuery) (x inspect.Explanation, err error) {
	var fetched *inspect.Fetched
	if q.Request.Fetch {
		fetched, err = s.fetch(ctx, q.Request)
		if err != nil {
			return x, err
		}
	}
	x, err = inspect.Combine(q.Tenant, agent.SurveyAll(ctx, s.host.Members.Cluster, inspect.ExplainMethod, q))
	x.Fetched = fetched
	return x, err
}

// explainHere serves inspect.ExplainMethod.
func (s *service) explainHere(ctx context.Context, q inspect.CacheQuery) (report inspect.CacheReport, err error) {
	found, err := s.host.Tenants.ByName(q.Tenant)
	if err != nil || s.proxy == nil {
		return report, err
	}
	r, err := q.Request.HTTP(ctx)
	if err != nil {
		return report, err
	}
	site := s.sites.Of(found)
	refusal := caching.HeadRecorder{Fields: http.Header{}}
	screened(func(_ http.ResponseWriter, r *http.Request) {
		report = s.proxy.Explain(r, &site.Site)
	}).ServeHTTP(&refusal, r)
	if report.Outcome == "" {
		report = refusal.Report()
	}
	report.Rules = site.summary
	return report, nil
}

// screened applies the checks that the proxy's listener makes.
func screened(next http.HandlerFunc) http.Handler {
	return inbound.Check(inbound.DropKlatchHeaders(next))
}

// fetch sends a request through this node's proxy, and discards the response body.
func (s *service) fetch(ctx context.Context, q inspect.CacheRequest) (*inspect.Fetched, error) {
	if s.proxy == nil {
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
	response := caching.HeadRecorder{Fields: http.Header{}}
	screened(s.proxied().ServeHTTP).ServeHTTP(&response, r)
	if response.Fields["Set-Cookie"] != nil {
		response.Fields.Set("Set-Cookie", "(hidden)")
	}
	return &inspect.Fetched{Status: response.Status, Header: response.Fields}, nil
}
