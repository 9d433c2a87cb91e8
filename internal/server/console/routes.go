package console

import (
	"context"
	"net/http"
	"net/url"

	"klatch/internal/server/access"
)

// page is one page of the console. Its template is pages/NAME.html, where NAME is the last part of Path, or "overview" for "/".
type page struct {
	Path  string
	Title string // in the navigation
	need  permission
	still bool // the page is not live, because its data is expensive

	// load returns the data for the template. It runs four times a second for each visitor, unless still is true. Its error is shown to the
	// visitor.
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

// action is something that a visitor can do. A GET request to its path shows the question, and a POST request does it.
type action struct {
	path string
	back string // the page to which the visitor returns
	need permission
	// ask returns the question for the values of the query. It returns an error if they make no sense.
	ask func(c *Console, query url.Values) (question, error)
	// do returns what the visitor must know about the result, if anything.
	do func(c *Console, ctx context.Context, query url.Values) (note string, err error)
}

// question asks a visitor before something is done.
type question struct {
	Title string // such as: Drain n2?
	Text  string // what will happen
	Do    string // the text of the button
}

var actions = []action{
	{"/nodes/drain", "/nodes", forCluster(access.Admin), (*Console).askDrain, (*Console).drain},
	{"/nodes/forget", "/nodes", forCluster(access.Admin), (*Console).askForget, (*Console).forget},
	{"/nodes/log-level", "/nodes", forCluster(access.Admin), (*Console).askLogLevel, (*Console).setLogLevel},
	{"/sessions/end", "/sessions", forTenant(access.Admin), (*Console).askEnd, (*Console).end},
	{"/cache/purge", "/cache", forURL(access.Admin, "what"), (*Console).askPurge, (*Console).purge},
}
