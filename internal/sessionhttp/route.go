package sessionhttp

import (
	"net/http"
	"strings"

	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
)

// RouteOf returns the route of r: the path of its router's pattern, or else its own path. A pattern that matches a
// whole subtree does not count, because it usually leads to another router.
func RouteOf(r *http.Request, framework string) races.Route {
	route := races.Route{Framework: framework, Method: r.Method, Path: r.URL.Path}
	if i := strings.IndexByte(r.Pattern, '/'); i >= 0 && !strings.HasSuffix(r.Pattern, "/") {
		route.Path = r.Pattern[i:]
	}
	return route
}

// PresumedResponse returns the response to r for a library that saves before the status is known. It presumes a
// redirect, so changes are dropped only if they would be with any status.
func PresumedResponse(r *http.Request) rules.Response {
	return rules.Response{Route: RouteOf(r, races.GoAdapter), Status: http.StatusSeeOther}
}
