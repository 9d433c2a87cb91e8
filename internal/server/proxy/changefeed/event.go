package changefeed

import (
	"strings"

	"klatch/proto"
)

// Event returns an event for a change that a client has reported through the API. Purge the URLs before you publish the event.
// Each event has its own key, so that no later event replaces it.
func Event(tenant string, versions *proto.Clock, urls []string, user string) proto.Event {
	version := versions.Next(0)
	return proto.Event{
		Key:   proto.Key{Tenant: tenant, Kind: proto.KindOrigin, ID: "#" + version.String()}, // no document has such an id
		Cause: proto.Changed, Version: version, User: user, URLs: named(urls),
	}
}

// maxURLBytes is the size limit for all URLs in one event, because an event must fit into one datagram.
const maxURLBytes = 800

// named returns the URLs as an event lists them. If they are too long for one event, named returns only their common prefix, with
// a final *. Followers may then read pages that have not changed, but they never miss a change.
func named(urls []string) []string {
	size, common := 0, ""
	for i, u := range urls {
		size += len(u)
		if u = strings.TrimSuffix(u, "*"); i == 0 {
			common = u
		}
		for !strings.HasPrefix(u, common) {
			common = common[:len(common)-1]
		}
	}
	if size <= maxURLBytes {
		return urls
	}
	return []string{common[:min(len(common), maxURLBytes)] + "*"}
}
