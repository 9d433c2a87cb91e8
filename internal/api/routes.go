package api

import (
	"fmt"
	"maps"
	"net/http"
	"strings"

	"klatch/internal/access"
	"klatch/internal/membership/keyring"
)

// routes maps patterns of the form "METHOD /path" to operations.
type routes map[string]operation

// tenantRoutes returns the operations on a tenant's data, which both listeners serve.
func tenantRoutes() routes {
	all := routes{
		"POST /v1/sessions":       ofTenant(access.Write, call.createSession),
		"POST /v1/session/rotate": ofTenant(access.Write, call.rotateSession).withCookie(),

		"GET /v1/principals/{name}/sessions":    ofTenant(access.Read, call.getDevices),
		"DELETE /v1/principals/{name}/sessions": repeatable(call.revokeAll),

		"GET /v1/documents/{id}":    ofTenant(access.Read, call.getDocument, "consistency"),
		"PUT /v1/documents/{id}":    repeatable(call.putDocument, "ttl"),
		"DELETE /v1/documents/{id}": repeatable(call.deleteDocument),

		"POST /v1/transactions": repeatable(call.transact),
		"GET /v1/events":        ofTenant(access.Read, call.getEvents, "topic"),
		"POST /v1/purge":        repeatable(call.purge),
	}
	// The operations on one session exist twice: the path has the session's ID, or a header has its cookie.
	for pattern, op := range (routes{
		"GET %s":          ofTenant(access.Read, call.getSession, "consistency", "passive"),
		"PATCH %s":        repeatable(call.patchSession, anyQuery),
		"PUT %s":          repeatable(call.putSession, anyQuery),
		"DELETE %s":       repeatable(call.deleteSession),
		"POST %s/add":     repeatable(call.addToSession, anyQuery),
		"POST %s/append":  repeatable(call.appendToSession, anyQuery),
		"POST %s/lease":   ofTenant(access.Write, call.acquireLease),
		"PUT %s/lease":    ofTenant(access.Write, call.renewLease),
		"DELETE %s/lease": ofTenant(access.Write, call.releaseLease),
	}) {
		all[fmt.Sprintf(pattern, "/v1/sessions/{id}")] = op
		all[fmt.Sprintf(pattern, "/v1/session")] = op.withCookie()
	}
	return all
}

// adminRoutes returns the operations that only the admin listener serves.
func adminRoutes() routes {
	all := routes{
		"GET /v1/sessions":  listing(call.listSessions, "user", "minAge", "maxAge", "minBytes"),
		"GET /v1/users":     listing(call.listUsers, "prefix"),
		"GET /v1/documents": listing(call.listDocuments, "prefix"),

		"POST /v1/cache/explain": {subject: tenantInBody, scope: access.Read, handle: call.explain},

		"GET /v1/tenants":           ofNode(access.Read, call.getTenants, "after", "limit"),
		"PUT /v1/tenants":           ofNode(access.Admin, call.putTenants),
		"GET /v1/tenants/{name}":    {subject: namedTenant, scope: access.Read, handle: call.getTenant},
		"PUT /v1/tenants/{name}":    {subject: namedTenant, scope: access.Admin, handle: call.putTenant},
		"DELETE /v1/tenants/{name}": ofNode(access.Admin, call.deleteTenant),

		"GET /v1/tenants/{name}/rules":    {subject: namedTenant, scope: access.Read, handle: call.getRules},
		"PUT /v1/tenants/{name}/rules":    ofNode(access.Admin, call.putRules),
		"DELETE /v1/tenants/{name}/rules": ofNode(access.Admin, call.deleteRules),

		"GET /v1/cluster":         ofNode(access.Read, call.getCluster, anyQuery),
		"POST /v1/cluster/join":   ofNode(access.Admin, call.joinCluster, anyQuery),
		"POST /v1/cluster/drain":  ofNode(access.Admin, call.drain, "now"),
		"POST /v1/cluster/forget": ofNode(access.Admin, call.removeMember),

		"GET /v1/overview":     ofNode(access.Read, call.getOverview, anyQuery),
		"GET /v1/store/backup": ofNode(access.Admin, call.getBackup),

		"GET /v1/keyring":          ofNode(access.Admin, call.getKeyring),
		"POST /v1/keyring/install": ofNode(access.Admin, call.installSecret),
		"POST /v1/keyring/use":     ofNode(access.Admin, stepKeyring(keyring.Use)),
		"POST /v1/keyring/remove":  ofNode(access.Admin, stepKeyring(keyring.Remove)),

		"GET /debug/pprof/{name}": ofNode(access.Admin, call.getProfile, anyQuery),
		"GET /metrics":            ofNode(access.Metrics, call.getMetrics, anyQuery),
	}
	maps.Copy(all, browseRoutes())
	return all
}

// healthRoutes returns the health checks, which every listener serves.
func healthRoutes() routes {
	return routes{
		"GET /healthz": ofNode(access.Anyone, call.healthz, anyQuery),
		"GET /readyz":  ofNode(access.Anyone, call.readyz, anyQuery),
	}
}

// methods maps HTTP methods to the operations on one path.
type methods map[string]operation

// byPath groups the operations by path. GET operations also serve HEAD.
func (all routes) byPath() map[string]methods {
	paths := map[string]methods{}
	for pattern, op := range all {
		method, path, _ := strings.Cut(pattern, " ")
		if paths[path] == nil {
			paths[path] = methods{}
		}
		paths[path][method] = op
		if method == http.MethodGet {
			paths[path][http.MethodHead] = op
		}
	}
	return paths
}
