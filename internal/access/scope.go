// Package access authenticates and authorizes API callers using scoped tokens. It throttles addresses that are rejected
// repeatedly.
package access

import (
	"fmt"
	"strings"

	"klatch/internal/tenant"
	"klatch/proto"
)

// Scope is a permission level. Each scope includes the lower ones.
type Scope uint8

// Scopes, in increasing order of privilege.
const (
	Anyone  Scope = 1 + iota // needs no token
	Metrics                  // read the metrics
	Read                     // read sessions, documents, events and cluster state
	Write                    // change sessions and documents, purge
	Admin                    // change the cluster and its tenants
)

// scopes maps names to the grantable scopes.
var scopes = map[string]Scope{"metrics": Metrics, "read": Read, "write": Write, "admin": Admin}

// String returns the scope's name.
func (s Scope) String() string {
	for name, scope := range scopes {
		if scope == s {
			return name
		}
	}
	return "none"
}

// grant is a scope held by a token. An empty tenant means the node and all tenants.
type grant struct {
	scope  Scope
	tenant string
}

// parseGrant parses SCOPE or SCOPE:TENANT.
func parseGrant(text string) (grant, error) {
	name, site, one := strings.Cut(text, ":")
	scope, ok := scopes[name]
	switch {
	case !ok:
		return grant{}, fmt.Errorf(
			"scope %.40q: use metrics, read, write or admin, or one for a single tenant, such as read:shop", text)
	case one && scope == Metrics:
		return grant{}, fmt.Errorf("scope %.40q: metrics are always for the whole node; use metrics", text)
	case one && site != proto.DefaultTenant:
		return grant{scope, site}, tenant.CheckName(site)
	}
	return grant{scope, site}, nil
}
