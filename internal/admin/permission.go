package admin

import (
	"net/http"

	"klatch/internal/access"
)

// Permission is the access that a feature requires.
type Permission struct {
	Scope access.Scope
	// OfTenant means that the scope on a single tenant suffices. The feature must then confine itself to that tenant.
	OfTenant bool
}

// The permissions of the features, in all front ends.
var (
	ViewCluster   = Permission{Scope: access.Read}
	ManageMembers = Permission{Scope: access.Admin}
	ManageCaches  = Permission{Scope: access.Admin} // the Go caches, which all tenants share
	ViewTenant    = Permission{Scope: access.Read, OfTenant: true}
	// ManageData includes listing, because that discloses the IDs that the other operations require.
	ManageData = Permission{Scope: access.Admin, OfTenant: true}
)

// Allows reports whether the caller of r holds scope on tenant, or on all tenants if tenant is empty. It reports a
// refusal to the guard.
func (s *Service) Allows(r *http.Request, caller *access.Token, scope access.Scope, tenant string) bool {
	if caller.Allows(scope, tenant) {
		return true
	}
	s.Guard.Refuse(r.RemoteAddr, access.OtherScope, caller.Name)
	return false
}
