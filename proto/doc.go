// Package proto defines klatch's wire and storage formats: versions, keys, records and messages, with their msgpack
// encoding. It contains no other logic.
//
// # Compatibility
//
// A cluster can mix two releases. Every record, message and notification is a msgpack array. A record starts with a
// schema number, and a message or notification with its type number.
//
// A newer release may append elements to an array. Older releases preserve them when rewriting a record, and ignore
// them in messages. An incompatible change requires a new schema number, for which older releases return [ErrSchema].
package proto
