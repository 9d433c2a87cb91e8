// Package keyspace keeps the values of the Redis protocol: strings and hashes under keys that clients choose.
//
// All changes go through a [Txn], the unit of work. It has private copies of the values that it uses, and the store gets all its
// changes in one step. If another client has changed one of the values in the meantime, the unit starts again. So a single
// command, a pipeline, MULTI and a script are the same for the store.
//
// As with documents, a delete writes a tombstone, because clients use a key again, and versions of one key only grow.
//
// Many keys have a secret in their name, because session libraries put the value of the cookie there. So the key of the record has
// only the prefix of the name and a hash. See [recordID].
package keyspace
