package console

import "klatch/internal/access"

// page is a console page. Its template is pages/NAME.html, where NAME is Path with dashes between its elements, or
// "overview" for "/". The navigation shows the pages whose path has a single element.
type page struct {
	Path   string
	Title  string // shown in the navigation
	need   permission
	static bool // no live updates, because the data is expensive to load
	form   bool // also accepts POST, for input that must stay out of URLs
	data   bool // shows a tenant's data; the navigation groups these pages and keeps the tenant between them

	// load returns the template's data. Unless static is set, it runs four times a second per visitor. Errors are shown
	// to the visitor.
	load func(request) (any, error)
}

// listPage returns a page that lists a tenant's data; see listing.
func listPage(path, title string, load func(request) (any, error)) *page {
	return &page{Path: path, Title: title, need: forTenant(access.Admin), static: true, data: true, load: load}
}

// detailPage returns a page that shows one item of a list, and reveals its values on POST; see request.reveal.
func detailPage(path, title string, load func(request) (any, error)) *page {
	p := listPage(path, title, load)
	p.form = true
	return p
}

var pages = []*page{
	{Path: "/", Title: "Overview", need: forCluster(access.Read), load: request.overview},
	{Path: "/nodes", Title: "Nodes", need: forCluster(access.Read), load: request.nodes},
	{Path: "/requests", Title: "Requests", need: forTenant(access.Admin), static: true, load: request.requests},
	{Path: "/tenants", Title: "Tenants", need: forTenant(access.Read), static: true, load: request.tenants},

	listPage("/sessions", "Sessions", request.sessions),
	detailPage("/sessions/detail", "Session", request.session),
	listPage("/users", "Users", request.users),
	listPage("/documents", "Documents", request.documents),
	detailPage("/documents/detail", "Document", request.document),

	listPage("/keys", "Redis keys", request.keys),
	detailPage("/keys/detail", "Redis key", request.key),
	{
		Path: "/cache", Title: "Cache", need: forURL(access.Read, "url"), static: true, form: true, data: true,
		load: request.cache,
	},
	{Path: "/go-caches", Title: "Go caches", need: forCluster(access.Admin), static: true, load: request.goCaches},
}

var actions = []action{
	{"/nodes/drain", "/nodes", forCluster(access.Admin), request.drain},
	{"/nodes/remove", "/nodes", forCluster(access.Admin), request.removeMember},
	{"/nodes/log-level", "/nodes", forCluster(access.Admin), request.setLogLevel},
	{"/sessions/end", "/sessions", forTenant(access.Admin), request.endSessions},
	{"/documents/delete", "/documents", forTenant(access.Admin), request.deleteDocument},
	{"/cache/purge", "/cache", forURL(access.Admin, "what"), request.purge},
	{"/keys/delete", "/keys", forTenant(access.Admin), request.deleteKey},
	{"/go-caches/invalidate", "/go-caches", forCluster(access.Admin), request.invalidateGoCache},
}
