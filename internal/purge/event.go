package purge

import (
	"strings"

	"klatch/proto"
)

// Event returns the event for a change reported through the API. Purge the URLs before publishing it. Each event has a
// unique key, so later events never supersede it.
func Event(tenant string, versions *proto.Clock, urls []string, user string) proto.Event {
	version := versions.Next(0)
	return proto.Event{
		// The ID cannot collide with a document ID.
		Key:   proto.Key{Tenant: tenant, Kind: proto.KindPage, ID: "#" + version.String()},
		Cause: proto.Changed, Version: version, User: user, URLs: EventURLs(urls),
	}
}

// maxURLBytes limits the total size of an event's URLs, since every node retains thousands of events.
const maxURLBytes = 800

// EventURLs returns the URL list for an event. If urls is too long, it is collapsed to the common prefix plus "*".
// Subscribers may then refetch unchanged pages but never miss a change.
func EventURLs(urls []string) []string {
	size, common := 0, ""
	for i, u := range urls {
		size += len(u)
		u = strings.TrimSuffix(u, "*")
		if i == 0 {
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
