package api

import (
	"fmt"
	"net/http"
	"strings"

	"klatch/internal/access"
	"klatch/internal/admin"
	"klatch/internal/membership/keyring"
	"klatch/internal/node/agent"
	"klatch/internal/tenant"
	"klatch/proto"
)

// Routes maps patterns of the form "METHOD /path" to operations.
type Routes map[string]Operation

// tenantRoutes returns the operations on a tenant's data, which both listeners serve.
func tenantRoutes() Routes {
	ofWrite := []string{"consistency", "passive", "conflict", "release", "wait", "confirm"}
	ofRotate := []string{"release", "wait", "confirm"}
	all := Routes{
		"POST /v1/sessions":       ofChange(Call.createSession, "confirm").writing(proto.KindSession),
		"POST /v1/session/rotate": ofChange(Call.rotateSession, ofRotate...).withCookie().loggingOut(ifAsked),

		"DELETE /v1/session/turn": ofTenant(access.Write, Call.returnTurn).withoutLimits(),

		"PUT /v1/session/remember": ofChange(Call.rememberSession).withCookie().writing(proto.KindSession),
		"GET /v1/remember":         ofTenant(access.Read, Call.getRemembered).withoutValues(),
		"DELETE /v1/remember":      ofChange(Call.forgetToken).loggingOut(always),

		"GET /v1/users/{name}/sessions":    ofTenant(access.Read, Call.getDevices).withoutValues(),
		"DELETE /v1/users/{name}/sessions": repeatable(Call.logoutUser, "also", "confirm").loggingOut(always),

		"DELETE /v1/applications/{name}/sessions": ofTenant(access.Write, Call.clearApplication, "cursor"),

		"POST /v1/listeners/{name}/claims":             ofTenant(access.Write, Call.claimEnded),
		"DELETE /v1/listeners/{name}/claims/{receipt}": ofTenant(access.Write, Call.acknowledgeClaim),

		"GET /v1/documents/{id}":    ofTenant(access.Read, Call.getDocument, "consistency"),
		"PUT /v1/documents/{id}":    repeatable(Call.putDocument, "ttl").writing(proto.KindDocument),
		"DELETE /v1/documents/{id}": repeatable(Call.deleteDocument),

		"GET /v1/members": ofTenant(access.Read, Call.getMembers).withoutLimits().ofStatus(),

		"POST /v1/transactions": repeatable(Call.transact).writing(proto.KindDocument),
		"GET /v1/events":        ofTenant(access.Read, Call.getEvents, "topic").withoutValues(),
		"POST /v1/purge":        repeatable(Call.purge),

		"POST /v1/application-caches/check":      ofCache(tenant.CacheChecks, Call.checkCaches),
		"POST /v1/application-caches/get":        ofCache(tenant.CacheMisses, Call.getCached),
		"POST /v1/application-caches/fill":       ofCache(tenant.CacheMisses, Call.fillCache),
		"POST /v1/application-caches/put":        ofCache(tenant.CacheInvalidations, Call.putCached),
		"POST /v1/application-caches/invalidate": ofCache(tenant.CacheInvalidations, Call.invalidateCached),
	}
	// The operations on one session exist twice: the path has the session's ID, or a header has its cookie.
	for pattern, op := range (Routes{
		"GET %s":         ofTenant(access.Read, Call.getSession, "consistency", "passive"),
		"PATCH %s":       repeatable(Call.patchSession, ofWrite...).writing(proto.KindSession),
		"PUT %s":         repeatable(Call.putSession, ofWrite...).writing(proto.KindSession),
		"DELETE %s":      repeatable(Call.deleteSession, "handled", "confirm").loggingOut(always),
		"POST %s/save":   ofChange(Call.saveSession, ofWrite...).writing(proto.KindSession).loggingOut(ifAsked),
		"POST %s/add":    repeatable(Call.addToSession, ofWrite...).writing(proto.KindSession),
		"POST %s/append": repeatable(Call.appendToSession, ofWrite...).writing(proto.KindSession),
		"POST %s/lock":   ofTenant(access.Write, Call.acquireLock, "passive"),
		"PUT %s/lock":    ofTenant(access.Write, Call.renewLock, "passive"),
		"DELETE %s/lock": ofTenant(access.Write, Call.releaseLock),
	}) {
		all[fmt.Sprintf(pattern, "/v1/sessions/{id}")] = op
		all[fmt.Sprintf(pattern, "/v1/session")] = op.withCookie()
	}
	return all
}

// adminRoutes returns the operations that only the admin listener serves.
func adminRoutes() Routes {
	sessionFilters := []string{"prefix", "user", "minAge", "maxAge", "minBytes"}
	return Routes{
		"GET /v1/sessions":  listing(Call.listSessions, sessionFilters...).withoutValues(),
		"GET /v1/users":     listing(listUsers, "prefix").withoutValues(),
		"GET /v1/documents": listing(Call.listDocuments, "prefix").withoutValues(),
		"GET /v1/conflicts": feature(admin.ManageData, listConflicts).withoutValues(),

		"GET /v1/tenants":           OfNode(admin.ViewTenant.Scope, Call.getTenants, "after", "limit").withoutValues(),
		"PUT /v1/tenants":           OfNode(access.Admin, Call.putTenants),
		"GET /v1/tenants/{name}":    ofNamedTenant(admin.ViewTenant.Scope, Call.getTenant).withoutValues(),
		"PUT /v1/tenants/{name}":    ofNamedTenant(access.Admin, Call.putTenant),
		"DELETE /v1/tenants/{name}": OfNode(access.Admin, Call.deleteTenant),

		"DELETE /v1/tenants/{name}/sessions": ofNamedTenant(admin.ManageData.Scope, Call.logoutTenant),

		"GET /v1/cluster":         feature(admin.ViewCluster, Call.getCluster, anyQuery).ofStatus(),
		"POST /v1/cluster/join":   feature(admin.ManageMembers, Call.joinCluster, anyQuery),
		"POST /v1/cluster/drain":  feature(admin.ManageMembers, drain, "node", "now", "wait"),
		"POST /v1/cluster/remove": feature(admin.ManageMembers, Call.removeMember),

		"GET /v1/cluster/timeline":   feature(admin.ViewCluster, getTimeline).ofStatus(),
		"POST /v1/cluster/log-level": feature(admin.ManageMembers, setLogLevel, "node"),

		"GET /v1/caches":        feature(admin.ViewTenant, Call.getCaches).withoutValues(),
		"POST /v1/caches/purge": feature(admin.ManageCaches, Call.purgeGoCache),

		"POST /v1/application-caches/purge":   feature(admin.ManageData, Call.purgeApplicationCache),
		"POST /v1/application-caches/inspect": feature(admin.ManageData, Call.inspectCachedKey),
		"POST /v1/application-caches/delete":  feature(admin.ManageData, Call.deleteCachedKey),

		"GET /v1/overview": feature(admin.ViewCluster, Call.getOverview, anyQuery).ofStatus(),
		"GET /v1/store":    OfNode(access.Admin, getStore).withoutValues(),

		"GET /v1/keyring":          OfNode(access.Admin, Call.getKeyring).withoutValues(),
		"POST /v1/keyring/install": OfNode(access.Admin, Call.installSecret),
		"POST /v1/keyring/use":     OfNode(access.Admin, stepKeyring(keyring.Use)),
		"POST /v1/keyring/remove":  OfNode(access.Admin, stepKeyring(keyring.Remove)),

		"GET /debug/pprof/{name}": OfNode(access.Admin, Call.getProfile, anyQuery).ofStatus(),
		"GET /metrics":            OfNode(access.Metrics, Call.getMetrics, anyQuery).ofStatus(),
	}
}

// healthRoutes returns the health checks, which every listener serves.
func healthRoutes() Routes {
	return Routes{
		"GET /healthz": OfNode(access.Anyone, Call.healthz, anyQuery),
		"GET /readyz":  OfNode(access.Anyone, Call.readyz, anyQuery),
	}
}

// Scopes returns the scope of each operation of the core and of the modules, by pattern. It is what the OpenAPI file
// must list.
func Scopes(ofModules Routes) map[string]access.Scope {
	scopes := map[string]access.Scope{}
	for _, part := range []Routes{tenantRoutes(), socketRoutes(nil, nil), adminRoutes(), healthRoutes(), ofModules} {
		for pattern, op := range part {
			scopes[pattern] = op.scope
		}
	}
	return scopes
}

// noteCallers makes the operations, which must require a token, add each authorized caller to applications.
func (all Routes) noteCallers(applications *agent.Applications) Routes {
	for pattern, op := range all {
		handle := op.handle
		op.handle = func(c Call) error {
			applications.Note(c.Request.RemoteAddr, c.Caller.Name)
			return handle(c)
		}
		all[pattern] = op
	}
	return all
}

// methods maps HTTP methods to the operations on one path.
type methods map[string]Operation

// byPath groups the operations by path. GET operations also serve HEAD.
func (all Routes) byPath() map[string]methods {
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
