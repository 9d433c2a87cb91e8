// Package coherence verifies that nodes do not serve stale cache entries.
//
// A check reads a sample of records from the store, waits, and then inspects their cache entries. An entry older than
// the record that was read has been stale for the entire wait. This is a black-box test of invalidations, their repair
// and staleness barriers, and it is safe to run in production.
package coherence
