package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"klatch/cluster"
	"klatch/internal/storage/backup"
	"klatch/proto"
)

// sharedStore is the flag for a store that nodes on several machines can share. Texts for operators suggest it.
const sharedStore = "--store=cluster:/var/lib/klatch"

// otherStore compares the store of this node with the store of its cluster. If they differ, each node would know only its own
// sessions, and otherStore returns the text of this problem.
//
// The store of the cluster is the store of its longest-serving node. So a node that joins with a wrong store stays not ready, and
// the nodes that already have users go on.
func otherStore(members []cluster.Member) string {
	members = slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool {
		return !m.Alive || m.Meta.StoreID == "" || m.Meta.State == proto.Draining || backup.Restoring(m.Meta.StoreID) || backup.Moved(m.Meta.StoreID) ||
			strings.HasPrefix(m.Meta.StoreID, lostPrefix)
	})
	self := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self })
	if self < 0 {
		return ""
	}
	first := slices.MinFunc(members, func(a, b cluster.Member) int {
		return cmp.Or(cmp.Compare(joinedLast(a), joinedLast(b)), cmp.Compare(a.Meta.Started, b.Meta.Started), cmp.Compare(a.Name, b.Name))
	})
	own := members[self]
	if own.Meta.StoreID == first.Meta.StoreID {
		return ""
	}
	return fmt.Sprintf("this node, %s, has the store %s, and node %s at %s has another one, %s, so each knows only its own sessions: %s, or start this node without --join",
		own.Name, own.Meta.Store, first.Name, first.Address, first.Meta.Store, sameStore(first.Meta))
}

// joinedLast sorts nodes that were never ready behind the others.
func joinedLast(m cluster.Member) int {
	if m.Meta.State == proto.Ready {
		return 0
	}
	return 1
}

// sameStore says how an operator gives this node the store of another one.
func sameStore(other proto.NodeMeta) string {
	if !isFile(other.StoreID) {
		return "start it with --store=" + other.Store
	}
	file := other.Store
	if strings.HasSuffix(other.StoreID, fileMark) {
		file = "sqlite:PATH" // no other node can use a store in memory
	}
	return fmt.Sprintf("start all nodes with one store that they all reach, such as %s (klatch init founds it, and klatch store copy brings the data there), or on one machine with --store=%s", sharedStore, file)
}
