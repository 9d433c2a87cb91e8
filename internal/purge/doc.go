// Package purge invalidates cached objects on every node without searching for them.
//
// Each tenant has an epoch, a counter in the store. A cache tags each object with the epoch at which its fetch began.
// To purge a scope, such as a tag, a node increments the epoch with a compare-and-swap, and in the same write records
// the new epoch as that scope's purge generation. An object is invalid if any of its scopes has a generation above the
// object's epoch. Purges therefore need no clocks, cover fetches in flight, and cost the same regardless of the number
// of objects. The write is small, because older generations are kept in other records: see levels.go.
//
//	_, err := register.Latest(ctx, tenant) // before each use of an object
//	if register.Alive(tenant, object.Epoch, object.Scopes...) { serve from memory }
//	...
//	epoch, err := register.Current(ctx, tenant) // before each fetch
//
// A node publishes new generations to its peers, which invalidate the affected objects immediately. It rereads the
// generations from the store if it may have missed a notification or its last read is too old. New objects take their
// epoch only from the store, never from a notification. Epochs and generations are monotonic, so delayed or duplicated
// store replies are resolved by keeping the higher value.
package purge
