package console

import (
	"context"
	"time"

	"klatch/cluster"
	"klatch/internal/server/proxy"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/web/traffic"
)

var (
	// reportMethod takes the number of the last sample that the caller has.
	reportMethod   = cluster.Method[int64, Report]{Name: "console.report"}
	drainMethod    = cluster.Method[struct{}, struct{}]{Name: "console.drain"}
	logLevelMethod = cluster.Method[string, struct{}]{Name: "console.log-level"}

	queueMethod  = cluster.Method[Subject, Queue]{Name: "console.queue"}
	copiesMethod = cluster.Method[Subject, []proxy.Copy]{Name: "console.copies"}
	slowMethod   = cluster.Method[Subject, []traffic.SlowRequest]{Name: "console.slow"}
	useMethod    = cluster.Method[Subject, Use]{Name: "console.use"}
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
	Copies func(context.Context, Subject) ([]proxy.Copy, error)          // of a URL
	Slow   func(context.Context, Subject) ([]traffic.SlowRequest, error) // of a tenant, or of all if the subject names none
	Use    func(context.Context, Subject) (Use, error)                   // of a tenant
}

// Register adds the RPC handlers of r to mux.
func (r Responder) Register(mux *cluster.Mux) {
	cluster.Handle(mux, reportMethod, func(_ context.Context, after int64) (Report, error) {
		return r.Report(after), nil
	})
	cluster.Handle(mux, drainMethod, func(context.Context, struct{}) (struct{}, error) {
		r.Drain()
		return struct{}{}, nil
	})
	cluster.Handle(mux, logLevelMethod, func(_ context.Context, level string) (struct{}, error) {
		return struct{}{}, r.SetLogLevel(level)
	})
	cluster.Handle(mux, queueMethod, r.Queue)
	cluster.Handle(mux, slowMethod, r.Slow)
	cluster.Handle(mux, useMethod, r.Use)
	cluster.Handle(mux, copiesMethod, func(ctx context.Context, about Subject) ([]proxy.Copy, error) {
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout) // it may read the store and the disk
		defer cancel()
		return r.Copies(ctx, about)
	})
}
