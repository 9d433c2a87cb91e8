// Package casput changes records in the store by compare-and-swap.
//
// [Update] reads a record, lets the caller change it, and writes the result. If another writer has changed the record in the
// meantime, Update starts again:
//
//	saved, err := casput.Update(ctx, cache, key, func(old *counter) (*casput.Write[*counter], error) {
//		next := &counter{}
//		if old != nil { // there is a record
//			next.n = old.n
//		}
//		next.n++
//		return &casput.Write[*counter]{Value: next, Encoded: next.encode(), TTL: store.Forever}, nil
//	})
//
// Update works on the records of a [near.Cache]. It also works on [Uncached] records, which are always read from the store.
//
// # Lost answers
//
// The store may apply a write although its answer is lost. [Put] then reads the record to find out. If the record lists its last
// writes (see [Value]), the list shows whether the write was applied. If the record has not changed, Put sends the same bytes
// again with the same CAS, so the store cannot apply the write twice. If the record has no such list, [Update] calls the change
// function again.
package casput
