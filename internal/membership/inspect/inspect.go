// Package inspect defines the RPCs with which the console inspects and controls a member. Every node serves them, whether
// or not it runs a console.
package inspect

import (
	"context"
	"time"

	"klatch/cluster"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/tenant"
	"klatch/internal/web/traffic"
)

var (
	// ReportMethod takes the number of the last sample that the caller has.
	ReportMethod   = cluster.Method[int64, Report]{Name: "console.report"}
	DrainMethod    = cluster.Method[struct{}, struct{}]{Name: "console.drain"}
	LogLevelMethod = cluster.Method[string, struct{}]{Name: "console.log-level"}

	QueueMethod  = cluster.Method[Subject, Queue]{Name: "console.queue"}
	CopiesMethod = cluster.Method[Subject, []Copy]{Name: "console.copies"}
	SlowMethod   = cluster.Method[Subject, []traffic.SlowRequest]{Name: "console.slow"}
	UseMethod    = cluster.Method[Subject, Use]{Name: "console.use"}
)

// Report is what a node says about itself.
type Report struct {
	Ready    bool                     `json:"ready"`
	State    string                   `json:"state"` // see api.Node.Ready
	Problems []Problem                `json:"problems"`
	Store    string                   `json:"store"`    // see api.Node.DescribeStore
	Ahead    time.Duration            `json:"ahead"`    // how far the node's clock is ahead of the median of all clocks
	Delays   map[string]time.Duration `json:"delays"`   // how long a message takes to each other node
	LogLevel string                   `json:"logLevel"` // empty: it cannot be changed
	Samples  []vitals.Sample          `json:"samples"`
}

// Problem is a problem that a node has now.
type Problem struct {
	Name  string    `json:"name"`
	Text  string    `json:"text"` // what is wrong, and what to do about it
	Since time.Time `json:"since"`
}

// Responder answers the consoles of other nodes, and the one of this node.
type Responder struct {
	Report      func(after int64) Report // the report has the samples with numbers above after
	Drain       func()
	SetLogLevel func(level string) error

	Queue  func(context.Context, Subject) (Queue, error)                 // of a session
	Copies func(context.Context, Subject) ([]Copy, error)                // of a URL
	Slow   func(context.Context, Subject) ([]traffic.SlowRequest, error) // of a tenant, or of all if the subject names none
	Use    func(context.Context, Subject) (Use, error)                   // of a tenant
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
	cluster.Handle(mux, CopiesMethod, func(ctx context.Context, about Subject) ([]Copy, error) {
		ctx, cancel := context.WithTimeout(ctx, Timeout) // it may read the store and the disk
		defer cancel()
		return r.Copies(ctx, about)
	})
}

// Subject says what a console wants to know about.
type Subject struct {
	Tenant  string `json:"tenant"`
	Session string `json:"session,omitempty"` // the id
	URL     string `json:"url,omitempty"`
}

// Timeout limits the RPCs that take a [Subject].
const Timeout = 3 * time.Second

// Queue says how many requests of one node have the lock of a session or wait for it.
type Queue struct {
	Incarnation uint64 `json:"boot"` // leases and events name the node by this number
	Requests    int    `json:"requests"`
}

// Use says how much a tenant uses one node.
type Use struct {
	Limits    tenant.Limits `json:"limits"`
	Running   int           `json:"running"`   // requests, now
	BurstUsed int           `json:"burstUsed"` // at Limits.Burst, the node refuses requests

	// The requests since the start of the node. A node counts them only for its first tenants.
	Counted  bool   `json:"counted"`
	Requests uint64 `json:"requests"`
	Errors   uint64 `json:"errors"`  // status 5xx, and failed commands of Redis clients
	Limited  uint64 `json:"limited"` // over a limit
}

// Copy describes a stored response, for operators.
type Copy struct {
	Variant  string        `json:"variant"` // the requests that get it, in words; empty: the response has no Vary
	Memory   bool          `json:"memory"`
	Disk     bool          `json:"disk"`
	Status   int           `json:"status"`
	Bytes    uint64        `json:"bytes"`    // of the body
	Received time.Time     `json:"received"` // from the origin
	Fresh    time.Duration `json:"fresh"`    // how much longer; 0: the response is stale
}
