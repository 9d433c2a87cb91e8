// Package near keeps copies of store records in a node's memory, within a limited size.
//
// # Which copies may be used
//
// The age of a copy counts from the start of the store operation that read or wrote the record. A reader may use a copy if all of
// these conditions are met:
//   - The copy is not older than the version that the reader has seen.
//   - The deadline of the record has not passed.
//   - The copy is younger than the maximum age.
//   - The store operation of the copy began after the fence.
//
// The cache checks these conditions at every read, with the monotonic clock and with the wall clock. So the checks also work
// after a process was frozen or a machine has slept.
//
// While the store is unreachable, cache entries may exceed the maximum age for a limited time. The other conditions
// still apply, and [Options.Trusted] must return true: the store may be unreachable from this node only.
// [Options.ServeStale] waives Trusted and the staleness barrier, for operators who prefer availability.
//
// # Which results may be kept
//
// A fill is a store operation whose result may go into the cache. If news arrives during a fill, the fill notes the version in
// the news. If the result of the fill is older than this version, the cache does not keep the result. Only readers that already
// wait for the fill get this result. Without this rule, a read that began before a write could put the old value back into the
// cache.
//
// While [Options.Trusted] returns false, news may be missing. Readers then join only fills that have just begun.
package near
