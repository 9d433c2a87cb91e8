package admin

import (
	"fmt"

	"klatch/internal/appcache"
)

// CacheRoles says which nodes hold the values of the application caches.
type CacheRoles struct {
	Leader string `json:"leader,omitempty"`
	Backup string `json:"backup,omitempty"`
	Apart  bool   `json:"apart,omitempty"` // several nodes without gossip serve them, each by itself
}

// CacheRoles returns the roles as this node knows them. A node without the HTTP API knows none. It does not block.
func (s *Service) CacheRoles() CacheRoles {
	role, holders := s.ApplicationCaches.Status()
	holders = append(holders, "", "")
	return CacheRoles{Leader: holders[0], Backup: holders[1], Apart: role == appcache.Apart}
}

// Of returns the role of a node that holds the values, or "".
func (r CacheRoles) Of(node string) string {
	switch node {
	case r.Leader:
		return string(appcache.Leader)
	case r.Backup:
		return string(appcache.Backup)
	}
	return ""
}

// Sentence describes the roles to an operator. It is empty if there are none.
func (r CacheRoles) Sentence() string {
	switch {
	case r.Apart:
		return "Application caches: several nodes without gossip serve them, so they take loads and invalidations, " +
			"but no other writes."
	case r.Backup != "":
		return fmt.Sprintf("Application caches: %s leads, and %s is the backup.", r.Leader, r.Backup)
	case r.Leader != "":
		return fmt.Sprintf("Application caches: %s leads without a backup, so its crash would lose the written values.",
			r.Leader)
	}
	return ""
}
