package console

import "klatch/internal/server/access"

// page is a console page. Its template is pages/NAME.html, where NAME is the last element of Path, or "overview" for
// "/".
type page struct {
	Path   string
	Title  string // shown in the navigation
	need   permission
	static bool // no live updates, because the data is expensive to load
	form   bool // also accepts POST, for input that must stay out of URLs

	// load returns the template's data. Unless static is set, it runs four times a second per visitor. Errors are shown
	// to the visitor.
	load func(request) (any, error)
}

var pages = []*page{
	{Path: "/", Title: "Overview", need: forCluster(access.Read), load: request.overview},
	{Path: "/nodes", Title: "Nodes", need: forCluster(access.Read), load: request.nodes},
	{Path: "/sessions", Title: "Sessions", need: forTenant(access.Admin), static: true, load: request.sessions},
	{Path: "/cache", Title: "Cache", need: forURL(access.Read, "url"), static: true, form: true, load: request.cache},
	{Path: "/requests", Title: "Requests", need: forTenant(access.Admin), static: true, load: request.requests},
	{Path: "/tenants", Title: "Tenants", need: forTenant(access.Read), static: true, load: request.tenants},
}

var actions = []action{
	{"/nodes/drain", "/nodes", forCluster(access.Admin), request.drain},
	{"/nodes/remove", "/nodes", forCluster(access.Admin), request.removeMember},
	{"/nodes/log-level", "/nodes", forCluster(access.Admin), request.setLogLevel},
	{"/sessions/end", "/sessions", forTenant(access.Admin), request.endSessions},
	{"/cache/purge", "/cache", forURL(access.Admin, "what"), request.purge},
}
