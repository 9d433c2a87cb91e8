package races

import (
	"cmp"
	"maps"
	"slices"
)

// Advice accompanies every list of races. Blank lines separate its paragraphs.
//
// It names no value for session.independent, because a conflict does not reveal whether that is safe: the attribute may
// be a CSRF token.
const Advice = `Actions such as POSTs take turns, so a few conflicts are normal: a slow request has overrun its turn,
or a route has taken none. If a listed path is an upload, a long poll or the logout, leave it out,
and lock only the lines that use the attribute.

Only for a timestamp or a hint, add the attribute to the setting session.independent instead of locking.
Its concurrent changes are then lost silently. Never do so for anything that decides access
or prices, for a CSRF token, or for the security context.

For details, see docs/topics/concurrent-requests.md#find-the-races.`

// WaitAdvice accompanies every list of waits.
const WaitAdvice = `Waits are normal: they keep two requests of one visitor from losing a change.
If a route such as a long poll delays others, add it to the nodes' setting session.no-wait.`

// Race describes a cluster's recent conflicts over one attribute.
type Race struct {
	Attribute string `json:"attribute"` // as in Entry
	Counts
	Routes []Entry `json:"routes"` // those with the most conflicts first
}

// Subject says what the conflicts were over, as in `attribute "cart"`.
func (r Race) Subject() string { return subject(r.Attribute) }

// Summarize combines the entries of all nodes into races, those with the most conflicts first.
func Summarize(entries []Entry) []Race {
	byAttribute := map[string][]Entry{}
	for _, e := range sum(entries) {
		byAttribute[e.Attribute] = append(byAttribute[e.Attribute], e)
	}
	races := []Race{}
	for attribute, routes := range byAttribute {
		race := Race{Attribute: attribute, Routes: routes}
		for _, e := range routes {
			race.add(e.Counts)
		}
		races = append(races, race)
	}
	slices.SortFunc(races, func(a, b Race) int {
		return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.Attribute, b.Attribute))
	})
	return races
}

// sum adds up the entries of each attribute and route, and returns those with the most conflicts first.
func sum(entries []Entry) []Entry {
	sums := map[key]Entry{}
	for _, e := range entries {
		k := key{e.Attribute, e.Route}
		e.add(sums[k].Counts)
		e.addFirst(sums[k].First...)
		if sums[k].Last.After(e.Last) {
			e.Last = sums[k].Last
		}
		sums[k] = e
	}
	return slices.SortedFunc(maps.Values(sums), func(a, b Entry) int {
		return cmp.Or(cmp.Compare(b.Total(), a.Total()), cmp.Compare(a.Path, b.Path), cmp.Compare(a.Method, b.Method))
	})
}
