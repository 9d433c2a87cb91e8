package identity

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/membership/liveness"
)

// NewStoreAge is how long a store counts as new. It equals the TTL of a liveness record, so a crash cannot explain
// why a node that is listed in a new store has no record.
const NewStoreAge = 10 * time.Second

// Roster compares the store's index of nodes with the members, which normally agree. A listed node that is not a member
// may know that the store was emptied.
type Roster struct {
	Name    string // of this node
	Seeds   []string
	Cluster *cluster.Cluster
	Logger  *zap.Logger

	// absent has the listed nodes that are neither members nor known to use the store. A node without a record has no
	// address.
	absent atomic.Pointer[[]liveness.Node]
}

// Update compares the index of nodes with the members. It is called after each read of the index.
func (r *Roster) Update(names []string, unreachable []liveness.Node) {
	var absent []liveness.Node
	for _, name := range names {
		node := liveness.Node{Name: name}
		if i := slices.IndexFunc(unreachable, func(n liveness.Node) bool { return n.Name == name }); i >= 0 {
			node = unreachable[i]
		}
		if _, member := r.Cluster.Incarnation(name); !member && !node.Renews && name != r.Name {
			absent = append(absent, node)
		}
	}
	r.absent.Store(&absent)
}

// AwaitFormerNodes blocks while a new network store shows signs of nodes that used it before it was emptied. They adopt
// the new secret and join within seconds, and the store check then reports the loss. It returns false if ctx is done.
func (w *Watcher) AwaitFormerNodes(ctx context.Context, r *Roster) bool {
	id := w.ID()
	created, automatic := id.creation()
	if !automatic || w.opts.Now().Sub(time.UnixMilli(created.at)) > NewStoreAge {
		return true
	}
	if sign := r.formerNode(ctx); sign != "" {
		r.Logger.Warn("not ready yet: the store is new, and may have been emptied, because " + sign)
		for w.ID() == id && r.formerNode(ctx) != "" { // klatch store accept changes the ID
			if clock.Sleep(ctx, RetryInterval) != nil {
				return false
			}
		}
	}
	// The last store check may have run before such a node joined.
	older := slices.ContainsFunc(r.Cluster.Members(), func(m cluster.Member) bool {
		return isPeer(m) && m.Meta.StoreID != "" && announcementOf(m.Meta).uses.id != id
	})
	for met := w.opts.Now(); older; {
		if began := w.checked.Load(); began != nil && began.After(met) {
			break
		}
		if clock.Sleep(ctx, RetryInterval) != nil {
			return false
		}
	}
	return true
}

// formerNode describes a node that may have used the store before it was emptied, or returns "" if there is none.
func (r *Roster) formerNode(ctx context.Context) string {
	for _, node := range *r.absent.Load() {
		if node.Address == "" || errors.Is(r.Cluster.JoinError(node.Address), cluster.ErrOtherKey) {
			return "it lists " + node.Name + ", which does not use it"
		}
	}
	if r.Cluster.Refused() == nil {
		return ""
	}
	for _, seed := range r.Seeds {
		if _, err := r.Cluster.Join(ctx, seed); errors.Is(err, cluster.ErrOtherKey) {
			return "the seed " + seed + " has another cluster secret"
		}
	}
	return ""
}
