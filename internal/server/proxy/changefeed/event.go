package changefeed

import "klatch/proto"

// Event returns an event for a change that a client has reported through the API. Purge the URLs before you publish the event.
// Each event has its own key, so that no later event replaces it.
func Event(tenant string, versions *proto.Clock, urls []string, user string) proto.Event {
	version := versions.Next(0)
	return proto.Event{
		Key:   proto.Key{Tenant: tenant, Kind: proto.KindOrigin, ID: "#" + version.String()}, // no document has such an id
		Cause: proto.Changed, Version: version, User: user, URLs: named(urls),
	}
}
