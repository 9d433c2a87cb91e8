// Package proto defines klatch's wire and storage formats: versions, keys, records and messages, with their msgpack
// encoding. It contains no other logic.
//
// # Compatibility
//
// A cluster can mix two releases. Every record, message and notification is a msgpack array. A record starts with a
// schema number, and a message or notification with its type number.
//
// A stored record ends with a checksum; see checksum.go.
//
// A newer release may append up to 64 KiB of elements to that array; see [Codec.Appended]. Older releases ignore them.
// When they rewrite a record whose format ends with [Codec.Newer], they also preserve them. An array inside a record,
// such as a [Lease], must not grow. Nor do the appended elements outlive a deletion, even in a [Notice].
//
// An older release takes a tenant in an unknown state for absent, and refuses to restore a backup with an unknown
// [Kind]. So a patch release adds neither.
//
// Any other change requires a new schema number, for which older releases return [ErrSchema]. One release must read a
// schema before the next one writes it, so that the two can share a store, and an upgrade can be rolled back.
//
// The formats are stable, but the Go API of this package may change in any release, except for [Version].
package proto
