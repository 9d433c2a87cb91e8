// Package races remembers which routes of an application have been in conflict over which session attributes. It keeps
// no values, and masks the tokens in paths and names.
package races

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The frameworks that run in the node's process. Clients of the HTTP API send their own names.
const (
	Go        = "go"         // klatch's middleware
	GoAdapter = "go-adapter" // scs or gorilla
)

// Route is the part of an application that has saved a session. Its fields are empty if they are unknown.
type Route struct {
	Framework string `json:"framework,omitempty"`
	Method    string `json:"method,omitempty"`
	Path      string `json:"path,omitempty"` // the framework's pattern, or else the request's path
	// Unlockable means that no lock path reaches the session, as when it is not that of the request's cookie.
	Unlockable bool `json:"unlockable,omitempty"`
}

// String returns the method and the path.
func (r Route) String() string {
	return strings.TrimSpace(r.Method + " " + cmp.Or(r.Path, "(unknown route)"))
}

// Counts are numbers of saves that were in conflict with another request, by outcome.
type Counts struct {
	Overwritten uint64 `json:"overwritten"`
	Dropped     uint64 `json:"dropped"`
	Refused     uint64 `json:"refused"`
}

// Total returns the sum over all outcomes.
func (c Counts) Total() uint64 { return c.Overwritten + c.Dropped + c.Refused }

func (c *Counts) add(more Counts) {
	c.Overwritten += more.Overwritten
	c.Dropped += more.Dropped
	c.Refused += more.Refused
}

// Entry has the conflicts over one attribute in which one route has saved second.
type Entry struct {
	Attribute string `json:"attribute"` // empty if the conflicts were over a login, logout or expiry
	Route
	Counts
	Last time.Time `json:"last"` // the latest conflict
	// First has the latest routes that have saved first, as far as they are known; see [Rivals]. Do not modify it.
	First []Route `json:"first,omitempty"`
}

// maxFirst limits Entry.First.
const maxFirst = 3

// addFirst adds routes to e.First, and forgets the oldest ones if there are too many.
func (e *Entry) addFirst(routes ...Route) {
	for _, route := range routes {
		if !slices.Contains(e.First, route) {
			kept := e.First[max(len(e.First)+1-maxFirst, 0):]
			e.First = slices.Concat(kept, []Route{route})
		}
	}
}

// curable reports whether the application could have avoided the conflicts. Any site has requests in flight when a
// visitor logs in or out in another tab, or when a session expires.
func (e Entry) curable() bool { return e.Attribute != "" }

// warning describes an entry with a single conflict for an application's log.
func (e Entry) warning() string {
	outcome := "the save was refused"
	switch {
	case e.Overwritten > 0:
		outcome = "a concurrent request's change was overwritten"
	case e.Dropped > 0:
		outcome = "this request's change was dropped"
	}
	cure := "for the cure, run klatch session conflicts"
	if !e.curable() {
		cure = "this needs no cure"
	}
	return fmt.Sprintf("session conflict in %s over %s: %s; %s", e.Route, subject(e.Attribute), outcome, cure)
}

// subject says what a conflict was over.
func subject(attribute string) string {
	if attribute == "" {
		return "a login, logout or expiry"
	}
	return fmt.Sprintf("attribute %q", attribute)
}
