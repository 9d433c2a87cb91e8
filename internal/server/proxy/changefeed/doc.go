// Package changefeed watches the database behind the caching proxy. For each changed document, it purges the cached pages and
// sends an event to followers.
//
// The database is CouchDB, or another database that has the same _changes feed. Only one node at a time reads the feed. A record
// in the store has the name of this node and its position in the feed. The node renews the record every second. If the renewals
// stop, another node takes over. For each change, the node first purges the URLs of the document on all nodes, and then publishes
// the event. So a client that reads the document after the event never gets the old content.
//
// No change is missed or reported twice, even if the reading node dies. The node first saves a batch of changes in the record,
// with the versions of their events, together with the new position. Then it publishes the events. A node that takes over
// publishes the last batch again, with the same versions. Followers ignore events that they have already seen. When a node dies,
// followers also get a reset, because other events of that node may be lost.
package changefeed
