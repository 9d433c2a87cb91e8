package agent

import (
	"time"

	"klatch/cluster"
	"klatch/internal/sessiondb/races"
	"klatch/internal/telemetry/vitals"
)

// The RPCs that every node serves.
var (
	// ReportMethod takes the number of the caller's latest sample.
	ReportMethod = cluster.Method[int64, Report]{Name: "admin.report", AnyMember: true}
	DrainMethod  = cluster.Method[DrainRequest, struct{}]{Name: "admin.drain", AnyMember: true}
	CachesMethod = cluster.Method[CacheQuery, []Cache]{Name: "admin.caches"}
	// ConflictsMethod takes the storage space of a tenant.
	ConflictsMethod = cluster.Method[string, []races.Entry]{Name: "admin.conflicts"}
	// WaitsMethod does the same for the routes that wait for turns.
	WaitsMethod = cluster.Method[string, []races.Waiting]{Name: "admin.waits"}
	// WritesMethod finds the routes that have saved first in the caller's conflicts.
	WritesMethod = cluster.Method[[]races.Query, []races.Write]{Name: "admin.writes"}
	// LogLevelMethod sets the log level, and returns the previous one.
	LogLevelMethod = cluster.Method[string, string]{Name: "admin.log-level", AnyMember: true}
)

// DrainRequest is the request of [DrainMethod].
type DrainRequest struct {
	Now bool `json:"now,omitempty"` // do not wait for load balancers
}

// Report is a node's self-reported status.
type Report struct {
	Ready    bool            `json:"ready"`
	State    string          `json:"state"` // see Node.Ready
	Problems []Problem       `json:"problems"`
	Store    string          `json:"store"` // see Node.DescribeStore
	Usage    string          `json:"usage"` // store space by class and tenant, from one node
	Ahead    time.Duration   `json:"ahead"` // clock offset from the cluster median
	Samples  []vitals.Sample `json:"samples"`

	Applications []Application `json:"applications"`
	LogLevel     string        `json:"logLevel"` // empty if it cannot be changed
	Sessions     SessionCount  `json:"sessions"`
	// Relayed names the peers that are running, but that this node reaches only through other members.
	Relayed []string `json:"relayed,omitempty"`
	// Unchecked names the tenants whose recent saves on this node named no snapshot.
	Unchecked []string `json:"unchecked,omitempty"`
	// Racing names the tenants that have had a conflict over an attribute on this node in the last hour.
	Racing []string `json:"racing,omitempty"`
}

// Problem is an active health problem on a node.
type Problem struct {
	Name  string    `json:"name"`
	Text  string    `json:"text"` // what is wrong, and what to do about it
	Since time.Time `json:"since"`
}
