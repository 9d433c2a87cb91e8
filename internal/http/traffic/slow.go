package traffic

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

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
	SlowRequest
	ofSite bool // not a request to klatch's API, so its path may contain a credential
}

func (s *slowRequests) add(a *recorder, r *http.Request, listener string) {
	path, _, _ := strings.Cut(r.URL.Path, ";") // path parameters such as ;jsessionid= may be secret
	// Clamp to took, since a request may keep waiting after its response starts.
	part := func(cause tracing.Cause) time.Duration { return min(a.waits.For(cause), a.took) }
	slow := SlowRequest{
		Finished: a.began.Add(a.took), Space: a.space, Line: fmt.Sprintf("%.16s %.80s%.160s", r.Method, r.Host, path),
		Status: a.status, Took: a.took,
		Lock: part(tracing.Lock), Store: part(tracing.Store), Upstream: part(tracing.Upstream),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ring[s.added%MaxSlow] = slowRequest{slow, listener != "http" && listener != "admin"}
	s.added++
}

// Slow returns the recent slow or failed requests, in no particular order. The paths of sites are masked.
func (m *Meter) Slow() (all []SlowRequest) {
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

// SlowRequest describes a slow or failed request.
type SlowRequest struct {
	Finished time.Time     `json:"answered"`
	Space    string        `json:"space"` // tenant key prefix; empty if none
	Line     string        `json:"line"`  // method, host and path, truncated
	Status   int           `json:"status"`
	Took     time.Duration `json:"took"` // time to first byte

	// Portions of Took spent waiting.
	Lock     time.Duration `json:"lock"`
	Store    time.Duration `json:"store"`
	Upstream time.Duration `json:"upstream"`
}

// Failed reports whether the request failed.
func (r SlowRequest) Failed() bool { return isFailure(r.Status) }

// Rest returns the portion of Took not spent waiting, such as time reading the request body.
func (r SlowRequest) Rest() time.Duration { return max(r.Took-r.Lock-r.Store-r.Upstream, 0) }

// isFailure reports whether a response status puts a request on the list of slow and failed requests. Client errors,
// including 429, do not, because a single client could flood the list with them.
func isFailure(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusLocked
}
