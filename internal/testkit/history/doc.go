// Package history records the requests of clients and their answers. It then checks the guarantees of the cluster, such
// as "a client reads its own writes". This package calls such a guarantee a promise.
//
// A [Recorder] records operations from any number of goroutines. The nodes can run in this process or in other
// processes. The result is a [History], which can be saved as JSON lines.
//
//	pending := recorder.Begin(history.Operation{Client: "c1", Node: "n2", Key: id, Kind: history.Read, Level: history.Latest})
//	... send the request
//	pending.End(history.Answer{Outcome: history.OK, Version: version, Value: value})
//
// # Checkers
//
// Each promise has a [Checker]: [Linearizable], [ReadYourWrites], [MonotonicReads], [TokenHonoured], [NoResurrection],
// [NothingLost], [BoundedStaleness] and [MutualExclusion]. [Check] runs several of them:
//
//	err := history.Check(recorder.History(), history.Linearizable{}, history.NoResurrection{})
//
// # Requirements
//
//   - The versions of one key always grow, and each version names one write. For a session, use the version that clients
//     see, because it changes only with the content.
//   - Each write to a key has a different Value. So when a client reads a value, the checker knows which write was done,
//     even if this write got no answer.
//   - A key is created once, and is not used again after a Delete. Session ids have this property. If a key can
//     be used again, record the deletion as a write with Ends set: see [Operation].
//   - All writes to a key are recorded, including its creation. Nothing expires during the test.
//
// # Add a checker
//
// A checker is a struct in its own file. Its fields are its settings. Its method Check ranges over [History.ByKey] or
// [History.ByClient], and returns each [Violation] with the operations that show it. If a checker needs more
// information, add a field to [Operation].
package history
