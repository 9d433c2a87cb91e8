package console

import (
	"klatch/internal/admin"
	"klatch/internal/admin/page"
)

// ownPages returns the pages and actions for the core's features. Other modules return theirs from a Pages method.
//
// To add a page:
//
//  1. Write the template pages/NAME.html and define the page's content as "main". The CSS classes are documented in
//     assets/console.css, and the template functions are in format.go. The Content Security Policy forbids inline
//     styles and scripts.
//  2. Write NAME.go with a [page.Loader] that returns the template's data, as nodes.go does. The request has the admin
//     service, whose Nodes method returns every node's report. A loader that needs more of the local node is a method
//     of console, as in tenants.go. To query all nodes, register an RPC in Start and call cluster.CallAll.
//  3. List the page and its actions below. Pages link to an action by path and query, as in /nodes/drain?node=n2.
func (c *console) ownPages() page.Set {
	return page.Set{
		Templates: files,
		Pages: []page.Page{
			{Path: "/", Title: "Overview", Need: admin.ViewCluster, Live: true, Load: showOverview},
			{
				Path: "/sessions", Title: "Sessions", Need: admin.ManageData, Data: true,
				Load: listSessions, Find: findSessions,
			},
			{
				Path: "/sessions/detail", Title: "Session", Need: admin.ManageData, Data: true, Form: true,
				Load: showSession,
			},
			{Path: "/users", Title: "Users", Need: admin.ManageData, Data: true, Load: listUsers, Find: findUsers},
			{Path: "/conflicts", Title: "Conflicts", Need: admin.ManageData, Data: true, Load: listConflicts},
			{Path: "/nodes", Title: "Nodes", Need: admin.ViewCluster, Live: true, Load: listNodes},
			{Path: "/tenants", Title: "Tenants", Need: admin.ViewTenant, InUse: c.hasTenants, Load: c.showTenants},
			{Path: "/cache", Title: "Cache", Need: admin.ManageData, Data: true, Load: c.showCaches},
			{
				Path: "/cache/key", Title: "Key", Need: admin.ManageData, Data: true,
				Load: showCachedKey, Find: findCachedKey,
			},
		},
		Actions: []page.Action{
			{Path: "/nodes/drain", Need: admin.ManageMembers, Prepare: drain},
			{Path: "/nodes/remove", Need: admin.ManageMembers, Prepare: removeMember},
			{Path: "/nodes/log-level", Need: admin.ManageMembers, Prepare: setLogLevel},
			{Path: "/sessions/end", Need: admin.ManageData, Prepare: endSessions},
			{Path: "/sessions/logout", Need: admin.ManageData, Prepare: logoutAll},
			{Path: "/cache/go", Need: admin.ManageCaches, Refills: true, Prepare: purgeGoCache},
			{Path: "/cache/application", Need: admin.ManageData, Refills: true, Prepare: purgeApplicationCache},
			{Path: "/cache/key/delete", Need: admin.ManageData, Prepare: deleteCachedKey},
		},
	}
}
