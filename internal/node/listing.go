package node

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/cluster"
	"klatch/internal/clock"
	"klatch/internal/config"
	"klatch/internal/membership/liveness"
	"klatch/proto"
)

// The store's index of nodes and the gossip members normally agree. A listed node that is not a member may know that
// the store was emptied. A member that is not listed uses a clone of the store.

const (
	// newStoreAge is how long a store counts as new. It equals the TTL of a liveness record, so a crash cannot explain
	// why a node that is listed in a new store has no record.
	newStoreAge = 10 * time.Second
	// cloneChecks is how many consecutive reads of the index must lack a ready member before it is reported. After a
	// rollback, a node registers again within three.
	cloneChecks = 10
)

// listing is the result of comparing the index of nodes with the members.
type listing struct {
	// absent has the listed nodes that are neither members nor known to use the store. A node without a record has no
	// address.
	absent atomic.Pointer[[]liveness.Node]
	// unlisted counts the consecutive reads that lacked a member. It is owned by noteListed.
	unlisted map[string]int
}

// noteListed compares the index of nodes with the members. It is called after each read of the index.
func (e *engine) noteListed(names []string, unreachable []liveness.Node) {
	var absent []liveness.Node
	for _, name := range names {
		node := liveness.Node{Name: name}
		if i := slices.IndexFunc(unreachable, func(n liveness.Node) bool { return n.Name == name }); i >= 0 {
			node = unreachable[i]
		}
		if _, member := e.cluster.Incarnation(name); !member && !node.Renews && name != e.config.Name {
			absent = append(absent, node)
		}
	}
	e.listing.absent.Store(&absent)

	unlisted := map[string]int{}
	for _, m := range e.cluster.Members() {
		if m.Self || !m.Alive || m.Meta.State != proto.Ready || slices.Contains(names, m.Name) ||
			!slices.Contains(names, e.config.Name) { // a store that is full may list no nodes
			continue
		}
		// Only log it: from the clone, production looks like nodes that have lost access to the store.
		unlisted[m.Name] = e.listing.unlisted[m.Name] + 1
		if unlisted[m.Name] == cloneChecks {
			e.logger.Error("a member does not register in this node's store. If it runs on a clone of the database, "+
				"stop it, and delete the cluster secret from the clone",
				zap.String("member", m.Name), zap.String("address", m.Address))
		}
	}
	e.listing.unlisted = unlisted
}

// awaitFormerNodes blocks while a new network store shows signs of nodes that used it before it was emptied. They adopt
// the new secret and join within seconds, and the store check then reports the loss. It returns false if ctx is done.
func (n *Node) awaitFormerNodes(ctx context.Context) bool {
	id := n.storePin.id.Load()
	if id == nil || n.config.Gossip == "" || config.StoreServers(n.config.Store) == nil {
		return true
	}
	created, automatic := parseAutomaticID(*id)
	if !automatic || now().Sub(time.UnixMilli(created.at)) > newStoreAge {
		return true
	}
	if sign := n.formerNode(ctx); sign != "" {
		n.logger.Warn("not ready yet: the store is new, and may have been emptied, because " + sign)
		for *n.storePin.id.Load() == *id && n.formerNode(ctx) != "" { // klatch store accept changes the ID
			if clock.Sleep(ctx, joinWatchInterval) != nil {
				return false
			}
		}
	}
	// The last store check may have run before such a node joined.
	older := slices.ContainsFunc(n.cluster.Members(), func(m cluster.Member) bool {
		return !m.Self && m.Alive && m.Meta.StoreID != "" && m.Meta.StoreID != *id
	})
	for met := now(); older; {
		if began := n.storePin.checked.Load(); began != nil && began.After(met) {
			break
		}
		if clock.Sleep(ctx, joinWatchInterval) != nil {
			return false
		}
	}
	return true
}

// formerNode describes a node that may have used the store before it was emptied, or returns "" if there is none.
func (n *Node) formerNode(ctx context.Context) string {
	for _, node := range *n.listing.absent.Load() {
		if node.Address == "" || errors.Is(n.cluster.SeekError(node.Address), cluster.ErrOtherKey) {
			return "it lists " + node.Name + ", which does not use it"
		}
	}
	if n.cluster.Refused() == nil {
		return ""
	}
	for _, seed := range n.config.Join {
		if _, err := n.cluster.Join(ctx, seed); errors.Is(err, cluster.ErrOtherKey) {
			return "the seed " + seed + " has another cluster secret"
		}
	}
	return ""
}
