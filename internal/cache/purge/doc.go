// Package purge invalidates cached objects on every node without searching for them.
//
// Each tenant has an epoch, a counter in the store. A cache keeps with each object the epoch at which the fetch of the object
// began. To purge a scope, such as a tag, a node raises the epoch by compare-and-swap. In the same write it stores the new epoch
// as the stamp of the scope. An object is invalid if one of its scopes has a stamp that is higher than the epoch of the object.
// A purge needs no clocks. It also invalidates objects that are being fetched during the purge. Its cost does not depend on the
// number of objects.
//
//	_, err := register.Latest(ctx, tenant) // before each use of an object
//	if register.Alive(tenant, object.Epoch, object.Scopes...) { answer from memory }
//	...
//	epoch, err := register.Current(ctx, tenant) // before each fetch
//
// A node sends its new stamps to the other nodes as news. News invalidates objects at once. If a node may have missed news, or if
// its last read is too old, it reads the stamps from the store. New objects get only an epoch from the store, never one from
// news. Epochs and stamps never go down. So if answers of the store are late or repeated, a node keeps the higher value.
package purge
