// Package changefeed watches the database behind the caching proxy. For each changed document, it purges the cached
// pages and publishes an event to subscribers.
//
// The database is CouchDB or another with a compatible _changes feed. Only one node reads the feed at a time. It holds
// a record in the store with its name and feed position, and renews it every second; if the renewals stop, another node
// takes over. A document's URLs are purged on all nodes before its event is published, so a client that reads the
// document after the event never sees stale content.
//
// Changes are neither lost nor duplicated, even if the reading node crashes. Each batch is checkpointed in the record,
// with its event versions and the new position, before its events are published. A successor republishes the last batch
// with the same versions, and subscribers discard the duplicates. Subscribers also receive a reset when a node fails,
// because its other events may have been lost.
package changefeed
