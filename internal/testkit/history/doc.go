// Package history records client operations and checks them against the cluster's consistency guarantees, such as
// read-your-writes.
//
// A [Recorder] records operations from any number of goroutines, against nodes in this or other processes. The result
// is a [History], which can be saved as JSON lines.
//
//	pending := recorder.Begin(history.Operation{
//		Client: "c1", Node: "n2", Key: id, Kind: history.Read, Level: history.Latest,
//	})
//	... send the request
//	pending.End(history.Response{Outcome: history.OK, Version: version, Value: value})
//
// # Checkers
//
// Each guarantee has a [Checker]: [Linearizable], [ReadYourWrites], [MonotonicReads], [TokenHonoured],
// [NoResurrection], [NothingLost], [BoundedStaleness] and [MutualExclusion]. [Check] runs several of them:
//
//	err := history.Check(recorder.History(), history.Linearizable{}, history.NoResurrection{})
//
// # Requirements
//
//   - A key's versions are strictly increasing, and each identifies one write. For sessions, use the client-visible
//     version, which changes only with the content.
//   - Every write to a key has a unique Value, so that a read identifies the write it observed even if that write was
//     never acknowledged.
//   - A key is created once and, like a session ID, never reused after a Delete. For reusable keys, record a deletion
//     as a write with Ends set; see [Operation].
//   - All writes to a key are recorded, including its creation, and nothing expires during the test.
//
// # Adding a checker
//
// A checker is a struct in its own file, with its settings as fields. Its Check method ranges over [History.ByKey] or
// [History.ByClient] and returns each [Violation] with the offending operations. If it needs more information, add a
// field to [Operation].
package history
