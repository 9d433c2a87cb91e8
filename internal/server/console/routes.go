package console

import (
	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// ownPages returns the pages and actions for the core's features.
func (c *Console) ownPages() page.Set {
	return page.Set{
		Templates: files,
		Pages: []page.Page{
			{Path: "/", Title: "Overview", Need: admin.ViewCluster, Live: true, Load: showOverview},
			{Path: "/nodes", Title: "Nodes", Need: admin.ViewCluster, Live: true, Load: listNodes},
			{Path: "/requests", Title: "Requests", Need: admin.ManageData, Load: listRequests},
			{Path: "/tenants", Title: "Tenants", Need: admin.ViewTenant, Load: c.showTenants},
			{Path: "/go-caches", Title: "Go caches", Need: admin.ManageGoCaches, Load: listGoCaches},

			page.Search("/sessions", "Sessions", listSessions, findSessions),
			page.Detail("/sessions/detail", "Session", showSession),
			page.List("/users", "Users", listUsers),
			page.List("/documents", "Documents", listDocuments),
			page.Detail("/documents/detail", "Document", showDocument),
		},
		Actions: []page.Action{
			{Path: "/nodes/drain", Need: admin.ManageMembers, Prepare: drain},
			{Path: "/nodes/remove", Need: admin.ManageMembers, Prepare: removeMember},
			{Path: "/nodes/log-level", Need: admin.ManageMembers, Prepare: setLogLevel},
			{Path: "/go-caches/invalidate", Need: admin.ManageGoCaches, Prepare: invalidateGoCache},
			{Path: "/sessions/end", Need: admin.ManageData, Prepare: endSessions},
			{Path: "/documents/delete", Need: admin.ManageData, Prepare: deleteDocument},
		},
	}
}
