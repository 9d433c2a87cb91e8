package identity

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"klatch/cluster"
	"klatch/internal/secret"
	"klatch/proto"
)

// sharedStore is the flag that error messages suggest for a store shared across hosts.
const sharedStore = "--store=cluster:/var/lib/klatch"

// embeddedScheme begins the URL of an embedded store. The node's directory follows.
const embeddedScheme = "cluster:"

// otherStore returns a problem text if this node's store differs from the cluster's, in which case each node would see
// only its own sessions.
//
// The cluster's store is that of its longest-serving node, so a node that joins with the wrong store never becomes
// ready and the established nodes keep serving. Peers that still have the former store are ignored, because they are
// about to adopt the same restore.
func otherStore(members []cluster.Member, former instance) string {
	members = slices.DeleteFunc(slices.Clone(members), func(m cluster.Member) bool {
		uses := announcementOf(m.Meta).uses
		return !m.Alive || m.Meta.State == proto.Draining || uses.id == "" || uses.id.Restoring() ||
			!m.Self && uses == former
	})
	self := slices.IndexFunc(members, func(m cluster.Member) bool { return m.Self })
	if self < 0 {
		return ""
	}
	first := slices.MinFunc(members, func(a, b cluster.Member) int {
		return cmp.Or(cmp.Compare(joinedLast(a), joinedLast(b)), cmp.Compare(a.Meta.Started, b.Meta.Started),
			cmp.Compare(a.Name, b.Name))
	})
	own := members[self]
	if own.Meta.StoreID == first.Meta.StoreID {
		return ""
	}
	advice := sameStoreAdvice(first.Meta)
	if strings.HasPrefix(first.Meta.Store, embeddedScheme) {
		advice = joinEmbeddedAdvice(own, first)
	}
	return fmt.Sprintf("this node, %s, has the store %s, and node %s at %s has another one, %s, "+
		"so this node refuses all requests: %s, or start this node without --join",
		own.Name, own.Meta.Store, first.Name, first.Address, first.Meta.Store, advice)
}

// joinedLast is a sort key that orders ready nodes first.
func joinedLast(m cluster.Member) int {
	if m.Meta.State == proto.Ready {
		return 0
	}
	return 1
}

// sameStoreAdvice returns instructions for pointing this node at another node's store.
func sameStoreAdvice(other proto.NodeMeta) string {
	uses := announcementOf(other).uses
	if !uses.local {
		return "start it with --store=" + other.Store
	}
	file := other.Store
	if uses.file == "" {
		file = "sqlite:PATH" // an in-memory store cannot be shared
	}
	return fmt.Sprintf("start all nodes with one store that they all reach, such as %s (klatch init bootstraps it, "+
		"and klatch store restore loads a backup), or on one machine with --store=%s", sharedStore, file)
}

// joinEmbeddedAdvice returns instructions for making own a member of the embedded store of other.
func joinEmbeddedAdvice(own, other cluster.Member) string {
	dir, embedded := strings.CutPrefix(own.Meta.Store, embeddedScheme)
	if !embedded {
		return "start it with --store=cluster:DIR, a new directory, and the same cluster secret"
	}
	return fmt.Sprintf("two clusters were bootstrapped, which cannot be merged. On a node of each, klatch status "+
		"shows when it was created; the newer one may be empty. To continue with the data of this node, stop the "+
		"nodes of the other cluster. To continue with the data "+
		"of %s, stop all nodes that report this. On each, move everything except the file %s from %s to a safe place, "+
		"do not run klatch init, and start the node with --join=%s", other.Name, secret.FileName, dir, other.Address)
}
