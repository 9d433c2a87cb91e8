package keyspace

// AfterCommit runs f once, after the transaction has committed and the peers have confirmed its invalidations. It does
// not run if the transaction fails. The functions run in order before Do returns, possibly on another goroutine.
// bytes is the memory that f retains, and counts towards KeyBytes.
func (u *Txn) AfterCommit(bytes int, f func()) {
	u.effects = append(u.effects, f)
	u.keyBytes += usedValueBytes + bytes
}
