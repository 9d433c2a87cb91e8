package traffic

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/membership/inspect"
	"klatch/internal/telemetry/redact"
	"klatch/internal/telemetry/tracing"
)

const (
	// SlowAfter is the time to first byte at which a request counts as slow.
	SlowAfter = 250 * time.Millisecond
	// MaxSlow is the number of slow or failed requests a node retains.
	MaxSlow = 100
)

// slowRequests is a ring buffer of recent slow or failed requests.
type slowRequests struct {
	mu    sync.Mutex // guards the fields below
	ring  [MaxSlow]slowRequest
	added int
}

// slowRequest is masked only when it is read, since all requests may be failing.
type slowRequest struct {
	inspect.SlowRequest
	ofSite bool // not a request to klatch's API, so its path may contain a credential
}

func (s *slowRequests) add(a *recorder, r *http.Request, listener string) {
	path, _, _ := strings.Cut(r.URL.Path, ";") // path parameters such as ;jsessionid= may be secret
	// Clamp to took, since a request may keep waiting after its response starts.
	part := func(cause tracing.Cause) time.Duration { return min(a.waits.For(cause), a.took) }
	slow := inspect.SlowRequest{
		Finished: a.began.Add(a.took), Space: a.space, Line: fmt.Sprintf("%.16s %.80s%.160s", r.Method, r.Host, path),
		Status: a.status, Took: a.took,
		Lock: part(tracing.Lock), Store: part(tracing.Store), Origin: part(tracing.Origin),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ring[s.added%MaxSlow] = slowRequest{slow, listener == "app" || listener == "proxy"}
	s.added++
}

// Slow returns the recent slow or failed requests, in no particular order. The paths of sites are masked.
func (m *Meter) Slow() (all []inspect.SlowRequest) {
	m.slow.mu.Lock()
	recent := slices.Clone(m.slow.ring[:min(m.slow.added, MaxSlow)])
	m.slow.mu.Unlock()
	for _, r := range recent {
		if i := strings.IndexByte(r.Line, '/'); r.ofSite && i >= 0 {
			r.Line = r.Line[:i] + redact.URL(r.Line[i:])
		}
		all = append(all, r.SlowRequest)
	}
	return all
}
