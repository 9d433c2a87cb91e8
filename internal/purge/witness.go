package purge

import (
	"crypto/rand"
	"slices"
	"strings"
)

// An epoch alone does not identify a state of the store. If an older copy of the store is put back while no node runs,
// nobody notices, and the store uses the same epochs again for other purges. A process that has kept running must then
// drop its objects, but it should keep them after an ordinary restart of all nodes.
//
// So each write to a logged tenant also purges a scope that names its writer, the *mark*. The writer of an epoch is its
// *witness*. In a copy from before that epoch, the witness's mark has a lower generation. It keeps that generation,
// because a register that starts later has another mark.

const markPrefix = "^"

func newMark() string { return markPrefix + rand.Text()[:12] }

func isMark(scope string) bool { return strings.HasPrefix(scope, markPrefix) }

// marked returns the sorted scopes of a write to t, with this register's mark if t needs it.
func (r *Register) marked(t *tenant, scopes []string) []string {
	i, found := slices.BinarySearch(scopes, r.mark)
	if found || !t.logged {
		return scopes
	}
	return slices.Insert(slices.Clone(scopes), i, r.mark)
}

// witness returns [Changes.Witness]. The caller holds t.mu.
func (t *tenant) witness() string {
	if t.log.writer.epoch != t.epoch {
		return ""
	}
	return strings.TrimPrefix(t.log.writer.scope, markPrefix)
}

// Witnessed reports whether this store's history includes the epoch that [Changes] once had with this witness. It
// consults only local state, so call [Register.CatchUp] first.
func (r *Register) Witnessed(tenant, witness string, epoch uint64) bool {
	last := r.History(tenant, markPrefix+witness).Last
	return last > 0 && last >= epoch
}
