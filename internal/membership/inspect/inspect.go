// Package inspect defines the RPCs that the console and the API use to inspect and control a member. Every node serves
// them, whether or not it runs a console.
package inspect

import (
	"context"
	"net/http"
	"time"

	"klatch/cluster"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/tenant"
)

var (
	// ReportMethod takes the number of the caller's latest sample.
	ReportMethod   = cluster.Method[int64, Report]{Name: "console.report"}
	DrainMethod    = cluster.Method[struct{}, struct{}]{Name: "console.drain"}
	LogLevelMethod = cluster.Method[string, struct{}]{Name: "console.log-level"}

	QueueMethod   = cluster.Method[Subject, Queue]{Name: "console.queue"}
	ExplainMethod = cluster.Method[CacheQuery, CacheReport]{Name: "console.explain"}
	SlowMethod    = cluster.Method[Subject, []SlowRequest]{Name: "console.slow"}
	UseMethod     = cluster.Method[Subject, Use]{Name: "console.use"}
	RulesMethod   = cluster.Method[Subject, Rules]{Name: "console.rules"}

	GoCachesMethod = cluster.Method[struct{}, []GoCache]{Name: "console.go-caches"}
)

// Report is a node's self-reported status.
type Report struct {
	Ready    bool                     `json:"ready"`
	State    string                   `json:"state"` // see api.Node.Ready
	Problems []Problem                `json:"problems"`
	Store    string                   `json:"store"`    // see node.Node.DescribeStore
	Usage    string                   `json:"usage"`    // store space by class and tenant, from one node
	Ahead    time.Duration            `json:"ahead"`    // clock offset from the cluster median
	Delays   map[string]time.Duration `json:"delays"`   // message latency to each peer
	LogLevel string                   `json:"logLevel"` // empty if it cannot be changed
	Samples  []vitals.Sample          `json:"samples"`
	Day      []vitals.Sample          `json:"day"` // see vitals.Recorder.DayAfter

	Unsupported map[string]uint64 `json:"unsupported"` // calls of unsupported Redis commands, by name
}

// Problem is an active health problem on a node.
type Problem struct {
	Name  string    `json:"name"`
	Text  string    `json:"text"` // what is wrong, and what to do about it
	Since time.Time `json:"since"`
}

// Responder serves requests from local and remote consoles.
type Responder struct {
	Report      func(after int64) Report // includes the samples numbered above after
	Drain       func()
	SetLogLevel func(level string) error

	Queue   func(context.Context, Subject) (Queue, error)          // for a session
	Explain func(context.Context, CacheQuery) (CacheReport, error) // for a request
	Slow    func(context.Context, Subject) ([]SlowRequest, error)  // for a tenant, or all if none is named
	Use     func(context.Context, Subject) (Use, error)            // for a tenant
	Rules   func(context.Context, Subject) (Rules, error)          // for a tenant

	GoCaches func() []GoCache
}

// Register adds the RPC handlers of r to mux.
func (r Responder) Register(mux *cluster.Mux) {
	cluster.Handle(mux, ReportMethod, func(_ context.Context, after int64) (Report, error) {
		return r.Report(after), nil
	})
	cluster.Handle(mux, DrainMethod, func(context.Context, struct{}) (struct{}, error) {
		r.Drain()
		return struct{}{}, nil
	})
	cluster.Handle(mux, LogLevelMethod, func(_ context.Context, level string) (struct{}, error) {
		return struct{}{}, r.SetLogLevel(level)
	})
	cluster.Handle(mux, QueueMethod, r.Queue)
	cluster.Handle(mux, SlowMethod, r.Slow)
	cluster.Handle(mux, UseMethod, r.Use)
	cluster.Handle(mux, RulesMethod, bounded(r.Rules))
	cluster.Handle(mux, ExplainMethod, bounded(r.Explain))
	cluster.Handle(mux, GoCachesMethod, func(context.Context, struct{}) ([]GoCache, error) { return r.GoCaches(), nil })
}

// bounded adds a timeout to a handler that may read the store or the disk, and leaves it time to reply.
func bounded[Q, T any](handle func(context.Context, Q) (T, error)) func(context.Context, Q) (T, error) {
	return func(ctx context.Context, request Q) (T, error) {
		ctx, cancel := context.WithTimeout(ctx, Timeout/2)
		defer cancel()
		return handle(ctx, request)
	}
}

// Subject identifies the tenant or session that a console request is about.
type Subject struct {
	Tenant  string `json:"tenant"`
	Session string `json:"session,omitempty"` // session ID
}

// Timeout bounds the RPCs that take a [Subject] or a [CacheQuery].
const Timeout = 3 * time.Second

// Queue counts one node's requests that hold or await a session lock.
type Queue struct {
	Incarnation uint64 `json:"boot"` // identifies the node in leases and events
	Requests    int    `json:"requests"`
}

// Use is a tenant's resource usage on one node.
type Use struct {
	Limits    tenant.Limits `json:"limits"`
	Running   int           `json:"running"`   // requests in flight
	BurstUsed int           `json:"burstUsed"` // requests are rejected at Limits.Burst

	// Request counters since the node started. A node keeps them only for its first tenants.
	Counted  bool   `json:"counted"`
	Requests uint64 `json:"requests"`
	Errors   uint64 `json:"errors"`  // 5xx responses and failed Redis commands
	Limited  uint64 `json:"limited"` // rejected by a limit
}

// GoCache describes one node's part of a Go cache.
type GoCache struct {
	Name                         string
	Entries, Bytes, Hits, Misses uint64
}

// SlowRequest describes a slow or failed request.
type SlowRequest struct {
	Finished time.Time     `json:"answered"`
	Space    string        `json:"space"` // tenant key prefix; empty if none
	Line     string        `json:"line"`  // method, host and path, truncated
	Status   int           `json:"status"`
	Took     time.Duration `json:"took"` // time to first byte

	// Portions of Took spent waiting.
	Lock   time.Duration `json:"lock"`
	Store  time.Duration `json:"store"`
	Origin time.Duration `json:"origin"`
}

// Failed reports whether the request failed.
func (r SlowRequest) Failed() bool { return IsFailure(r.Status) }

// Rest returns the portion of Took not spent waiting, such as time reading the request body.
func (r SlowRequest) Rest() time.Duration { return max(r.Took-r.Lock-r.Store-r.Origin, 0) }

// IsFailure reports whether a response status puts a request on the list of slow and failed requests. Client errors,
// including 429, do not, because a single client could flood the list with them.
func IsFailure(status int) bool {
	return status >= http.StatusInternalServerError || status == http.StatusLocked
}
