package inspect

import (
	"klatch/cluster"
	"klatch/internal/record"
)

// TopMethod is about one tenant, or all if none is named.
var TopMethod = cluster.Method[Subject, Top]{Name: "console.top"}

// Top holds one node's rankings.
type Top struct {
	Hottest, Contended []record.Ranked

	// Only the first ready node reports on the store.
	Largest *record.Scan
	Quotas  []Quota // the fullest first, at most record.MaxRanked
}

// Quota is a tenant's use of the store for one class of data.
type Quota struct {
	Tenant string `json:"tenant"`
	Class  string `json:"class"`
	Bytes  uint64 `json:"bytes"`
	Limit  uint64 `json:"limit,omitempty"` // zero if there is none
}

// Percent returns the part of the limit that is used, or zero if there is no limit.
func (q Quota) Percent() float64 {
	if q.Limit == 0 {
		return 0
	}
	return 100 * float64(q.Bytes) / float64(q.Limit)
}
