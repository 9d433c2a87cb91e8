package cache

import (
	"context"
	"fmt"
)

// A load may read other keys, as when a translation falls back to English. The *depth* of a load is the number of loads
// that wait for it in this way, in any cache. If all depths shared MaxLoads, that many outer loads would leave no slot
// for the loads that they wait for. So each depth has MaxLoads slots of its own, and a load waits only for flights that
// are deeper than itself. No cycle of waits can then form.
//
// Freeing a load's slot during its wait would not do. Any number of outer loads could then start, and each may hold a
// connection to the database that the inner loads need.

// maxDepth limits the depth of a load. It ends a load that reads its own key.
const maxDepth = 32

var errTooDeep = fmt.Errorf("more than %d loads of caches are nested; does a load read its own key?", maxDepth)

// depthKey is the key, in the context of a load, of the depth of the loads that it causes.
type depthKey struct{}

// depthOf returns the depth of the loads for a reader with the given context.
func depthOf(ctx context.Context) int {
	depth, _ := ctx.Value(depthKey{}).(int)
	return depth
}
