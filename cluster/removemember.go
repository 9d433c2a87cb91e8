package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// removeMethod takes the name of a member, and reports whether a failed member had that name.
var removeMethod = Method[string, bool]{Name: "cluster.remove", AnyMember: true}

// RemoveMember permanently removes a failed node, so that members stop trying to rejoin it and waiting for it. It
// returns ErrAlive if any member is still in contact with the node, and ErrNotMissed if no member knows of a failed
// node with that name.
func (c *Cluster) RemoveMember(ctx context.Context, name string) error {
	if slices.ContainsFunc(c.Members(), func(m Member) bool { return m.Name == name && m.Alive }) {
		return fmt.Errorf("%w: %s", ErrAlive, name)
	}
	var failed error
	missed := false
	for _, r := range CallAll(ctx, c, removeMethod, name) {
		failed = errors.Join(failed, r.Err)
		missed = missed || r.Value
	}
	if failed == nil && !missed {
		return fmt.Errorf("%w: %.40q", ErrNotMissed, name)
	}
	return failed
}

// UnreachableNodes returns the sorted names of the failed members, and of the nodes that are registered in the store
// but not in contact. Nodes removed with RemoveMember are omitted.
func (c *Cluster) UnreachableNodes() []string {
	names := c.health.unreachableNames()
	for _, m := range c.Members() {
		if !m.Alive {
			names = append(names, m.Name)
		}
	}
	return sortedSet(names)
}
