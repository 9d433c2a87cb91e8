package agent

import "time"

// SessionCount is an estimate of the live sessions of all tenants.
type SessionCount struct {
	Count int `json:"count"`
	// Counted is when the sessions in the store were counted. If it is zero, Count has only the sessions that running
	// nodes have written.
	Counted time.Time `json:"counted,omitzero"`
}

// SetStoredSessions sets the source of the latest count of the sessions in the store, which returns nil if this node
// has none. It must be called before the node joins the cluster.
func (all *Sources) SetStoredSessions(latest func() *SessionCount) { all.storedSessions = latest }

// sessions returns this node's count of the store, or else the number of sessions that it was the last to write.
func (a *Agent) sessions() SessionCount {
	if a.Sources.storedSessions != nil {
		if stored := a.Sources.storedSessions(); stored != nil {
			return *stored
		}
	}
	return SessionCount{Count: a.Sessions.Stats().Alive}
}
