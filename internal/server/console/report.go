package console

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"klatch/internal/server/proxy"
	"klatch/internal/telemetry/vitals"
	"klatch/internal/web/traffic"
)

// The methods of the questions that consoles ask other nodes: see cluster.Cluster.Ask.
const (
	methodReport   = "console.report"    // the body is the number of the last sample that the asking node has
	methodDrain    = "console.drain"     // no body
	methodLogLevel = "console.log-level" // the body is the level

	// The body of these is a Subject.
	methodQueue  = "console.queue"
	methodCopies = "console.copies"
	methodSlow   = "console.slow"
	methodUse    = "console.use"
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

// Answer answers a request of another node. It returns false if the request is not from a console.
func (r Responder) Answer(method string, body []byte) (reply []byte, handled bool, err error) {
	switch method {
	case methodReport:
		var after int64
		if err := json.Unmarshal(body, &after); err != nil {
			return nil, true, fmt.Errorf("the number of the last sample: %w", err)
		}
		reply, err = json.Marshal(r.Report(after))
		return reply, true, err
	case methodQueue:
		return answerWith(r.Queue, body)
	case methodCopies:
		return answerWith(r.Copies, body)
	case methodSlow:
		return answerWith(r.Slow, body)
	case methodUse:
		return answerWith(r.Use, body)
	case methodDrain:
		r.Drain()
		return nil, true, nil
	case methodLogLevel:
		return nil, true, r.SetLogLevel(string(body))
	}
	return nil, false, nil
}
