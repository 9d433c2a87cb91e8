// Package actions makes the actions of a session take turns. An action is a web request with the method POST, PUT,
// PATCH or DELETE.
//
// Ann clicks "Add to cart" twice. Both requests would load the same cart, and one of them would have to fail or lose
// its item. So the first takes the session's turn when it loads the session, and the second waits until the first has
// saved.
//
// A turn is advisory, and lives only in the memory of one node, the session's owner. If it is lost or has lasted too
// long, requests overlap, and the validation of their saves refuses one of them. No request fails because of a turn.
//
//   - routes.go learns which routes change sessions. The others take no turns.
//   - queue.go has the owner's decisions: who waits for whom, and for how long.
//   - turns.go is what a request calls, on any node, and owner.go finds the owner.
package actions

import (
	"hash/fnv"
	"net/http"
	"strings"

	"klatch/internal/sessiondb/races"
)

// IsAction reports whether a request with the given method is an action.
func IsAction(method string) bool {
	switch method {
	case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
		return true
	}
	return false
}

// Request describes a web request for [New]. All calls for one web request must describe it alike.
type Request struct {
	ID          string // unique among the requests of a session
	Tenant      string
	Application string
	Session     string // the ID of the session that the request has loaded
	Method      string // see [IsAction]
	Path        string
}

// Action is a web request that may take a turn. It is not safe for concurrent use.
type Action struct {
	// Owner names the node at which the action holds its turn. It is empty if the action holds none.
	Owner string

	shown              races.Route // the request's method, and its path without tokens and IDs
	id, session, route uint64
	// Parts of a path may be words that differ each time, and so look like a new route. inner stands for the paths that
	// differ from this one only between the first and the last segment, as those of SockJS do. siblings stands for
	// those that differ only in the last, as /cart/green-tea and /cart/milk do. Each is zero if the path is too short.
	inner, siblings uint64
}

// New returns the action of a request.
func New(r Request) *Action {
	route := races.MaskRoute(races.Route{Path: r.Path})
	route.Method = r.Method
	a := &Action{
		shown: route, id: hash(r.ID), session: hash(r.Tenant, r.Session),
		route: hash(r.Tenant, r.Application, route.Method, route.Path),
	}
	path := strings.Trim(route.Path, "/")
	first, last := strings.IndexByte(path, '/'), strings.LastIndexByte(path, '/')
	if last > 0 {
		a.siblings = hash(r.Tenant, r.Application, route.Method, path[:last], "")
	}
	if first < last {
		a.inner = hash(r.Tenant, r.Application, route.Method, path[:first], path[last:])
	}
	return a
}

// hash is the same on all nodes. A collision can only make a request wait, or go on without its turn.
func hash(parts ...string) uint64 {
	h := fnv.New64a()
	for _, part := range parts {
		_, _ = h.Write([]byte(part)) // never fails
		_, _ = h.Write([]byte{0})
	}
	return h.Sum64()
}

// Attributes is a set of attribute names, as a Bloom filter with one bit for each name.
type Attributes uint64

// WholeSession is what an action changes in a framework whose stock stores save the whole session. Any two such
// actions that overlap lose a change there.
const WholeSession = ^Attributes(0)

// AttributesOf returns the set of the given names.
func AttributesOf(names []string) (set Attributes) {
	for _, name := range names {
		set |= 1 << (hash(name) % 61) // a prime, so that all bits of the hash count
	}
	return set
}
