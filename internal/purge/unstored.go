package purge

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// failure is one failed purge, which all of its scopes in tenant.unstored point to.
type failure struct {
	covers   []string        // see [Invalidation.Covers]; sorted
	received bool            // a peer has handed it over, so this node does not pass it on
	takenBy  map[string]bool // the peers that have taken it over; guarded by tenant.mu
}

// failures has failed purges, by scope.
type failures map[string]*failure

func newFailure(covers []string) *failure {
	return &failure{covers: slices.Compact(slices.Sorted(slices.Values(covers))), takenBy: map[string]bool{}}
}

// failureGroup has the scopes of all failures with the same covers.
type failureGroup struct{ covers, scopes []string }

// groups returns the scopes by their covers, the largest group first.
func (all failures) groups() []*failureGroup {
	byFailure, byCovers := map[*failure]*failureGroup{}, map[string]*failureGroup{}
	for scope, f := range all {
		if byFailure[f] == nil {
			covers := strings.Join(f.covers, "\x00")
			byCovers[covers] = cmp.Or(byCovers[covers], &failureGroup{covers: f.covers})
			byFailure[f] = byCovers[covers]
		}
		byFailure[f].scopes = append(byFailure[f].scopes, scope)
	}
	return slices.SortedFunc(maps.Values(byCovers), func(a, b *failureGroup) int {
		return len(b.scopes) - len(a.scopes)
	})
}

// reduced returns at most limit failures that invalidate all that these do. It replaces the largest groups with their
// covers, so that one application's flood spares the objects of the others. If that is not enough, the result is a
// purge of the whole tenant.
func (all failures) reduced(limit int) failures {
	result := maps.Clone(all)
	for _, group := range all.groups() {
		if len(result) <= limit {
			break
		}
		if len(group.covers) == 0 {
			continue
		}
		for _, scope := range group.scopes {
			if result[scope] == all[scope] { // otherwise it has become the cover of another group
				delete(result, scope)
			}
		}
		for _, cover := range group.covers {
			result[cover] = newFailure([]string{cover})
		}
	}
	if len(result) > limit {
		return failures{whole: newFailure(nil)}
	}
	return result
}
