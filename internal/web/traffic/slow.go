package traffic

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"klatch/internal/telemetry/tracing"
)

const (
	// SlowAfter is the time until the beginning of the answer from which a request is slow.
	SlowAfter = 250 * time.Millisecond
	// MaxSlow is how many slow or failed requests a node remembers.
	MaxSlow = 100
)

// SlowRequest is a request that was slow or has failed.
type SlowRequest struct {
	Answered time.Time     `json:"answered"`
	Space    string        `json:"space"` // the prefix of its tenant's keys; empty: it had no tenant
	Line     string        `json:"line"`  // method, host and path, shortened
	Status   int           `json:"status"`
	Took     time.Duration `json:"took"` // until the answer began

	// The parts of Took in which the request waited.
	Lock   time.Duration `json:"lock"`
	Store  time.Duration `json:"store"`
	Origin time.Duration `json:"origin"`
}

// Failed reports whether the request has failed.
func (r SlowRequest) Failed() bool { return failed(r.Status) }

// Rest returns the time that the request spent on anything else, such as reading its body.
func (r SlowRequest) Rest() time.Duration { return max(r.Took-r.Lock-r.Store-r.Origin, 0) }

// failed leaves out the mistakes of clients, and 429. A single client could fill the list with them.
func failed(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusLocked
}

// slowRequests has the last slow or failed requests.
type slowRequests struct {
	mu    sync.Mutex // guards the rest
	ring  [MaxSlow]SlowRequest
	added int
}

func (s *slowRequests) add(a *answer, r *http.Request) {
	path, _, _ := strings.Cut(r.URL.Path, ";") // like the query, parameters such as ;jsessionid= may be secret
	// A request may also wait after its answer has begun.
	part := func(cause tracing.Cause) time.Duration { return min(a.waits.For(cause), a.took) }
	slow := SlowRequest{
		Answered: a.began.Add(a.took), Space: a.space, Line: fmt.Sprintf("%.16s %.80s%.160s", r.Method, r.Host, path),
		Status: a.status, Took: a.took, Lock: part(tracing.Lock), Store: part(tracing.Store), Origin: part(tracing.Origin),
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ring[s.added%MaxSlow] = slow
	s.added++
}

// Slow returns the last requests that were slow or have failed, in any order.
func (m *Meter) Slow() []SlowRequest {
	m.slow.mu.Lock()
	defer m.slow.mu.Unlock()
	return slices.Clone(m.slow.ring[:min(m.slow.added, MaxSlow)])
}
