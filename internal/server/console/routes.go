package console

import (
	"context"
	"net/http"
	"net/url"

	"klatch/internal/server/access"
)

// page is a console page. Its template is pages/NAME.html, where NAME is the last element of Path, or "overview" for
// "/".
type page struct {
	Path  string
	Title string // shown in the navigation
	need  permission
	still bool // no live updates, because the data is expensive to load

	// load returns the template's data. Unless still is set, it runs four times a second per visitor. Errors are shown
	// to the visitor.
	load func(c *Console, r *http.Request) (any, error)
}

var pages = []*page{
	{Path: "/", Title: "Overview", need: forCluster(access.Read), load: (*Console).overview},
	{Path: "/nodes", Title: "Nodes", need: forCluster(access.Read), load: (*Console).nodes},
	{Path: "/sessions", Title: "Sessions", need: forTenant(access.Admin), still: true, load: (*Console).sessions},
	{Path: "/cache", Title: "Cache", need: forURL(access.Read, "url"), still: true, load: (*Console).cache},
	{Path: "/requests", Title: "Requests", need: forTenant(access.Admin), still: true, load: (*Console).requests},
	{Path: "/tenants", Title: "Tenants", need: forTenant(access.Read), still: true, load: (*Console).tenants},
}

// action is an operation that a visitor can perform. GET on its path shows a confirmation prompt, and POST executes it.
type action struct {
	path string
	back string // page to return to afterward
	need permission
	// confirm validates the query and returns the confirmation prompt.
	confirm func(c *Console, query url.Values) (question, error)
	// do executes the action and returns an optional message for the visitor.
	do func(c *Console, ctx context.Context, query url.Values) (note string, err error)
}

// question is a confirmation prompt.
type question struct {
	Title string // for example, "Drain n2?"
	Text  string // what will happen
	Do    string // button label
}

var actions = []action{
	{"/nodes/drain", "/nodes", forCluster(access.Admin), (*Console).confirmDrain, (*Console).drain},
	{"/nodes/remove", "/nodes", forCluster(access.Admin), (*Console).confirmRemove, (*Console).removeMember},
	{"/nodes/log-level", "/nodes", forCluster(access.Admin), (*Console).confirmLogLevel, (*Console).setLogLevel},
	{"/sessions/end", "/sessions", forTenant(access.Admin), (*Console).confirmEnd, (*Console).end},
	{"/cache/purge", "/cache", forURL(access.Admin, "what"), (*Console).confirmPurge, (*Console).purge},
}
