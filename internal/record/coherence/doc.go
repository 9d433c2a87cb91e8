// Package coherence checks that nodes do not serve stale copies from memory.
//
// A check reads some records from the store, waits, and then looks at the copies of these records in memory. If a copy is older
// than the record that the check has read, the copy was stale during the whole wait. The check covers everything that keeps
// copies up to date: messages between nodes, their repair, and fences. It does not depend on how these parts work, and it can run
// in production.
package coherence
