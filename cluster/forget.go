package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
)

// forgetMethod takes the name of a member, and reports whether a failed member had that name.
var forgetMethod = Method[string, bool]{Name: "cluster.forget"}

// Forget makes all members forget a vanished node that will not return. The members then stop searching and waiting for
// this node. Forget returns ErrAlive if any member still has contact with the node. It returns ErrNotMissed if no member
// knows a vanished node of this name.
func (c *Cluster) Forget(ctx context.Context, name string) error {
	if slices.ContainsFunc(c.Members(), func(m Member) bool { return m.Name == name && m.Alive }) {
		return fmt.Errorf("%w: %s", ErrAlive, name)
	}
	var failed error
	missed := false
	for _, r := range CallAll(ctx, c, forgetMethod, name) {
		failed = errors.Join(failed, r.Err)
		missed = missed || r.Value
	}
	if failed == nil && !missed {
		return fmt.Errorf("%w: %.40q", ErrNotMissed, name)
	}
	return failed
}

func (c *Cluster) serveForget(_ context.Context, name string) (bool, error) {
	return c.members.forgetFailed(name)
}

// Unseen returns the names of the nodes that belong to the cluster but send no messages to this node. These are the members
// that vanished in the last 24 hours, and the nodes with a live record in the store. Forgotten nodes are left out.
func (c *Cluster) Unseen() []string {
	names := c.health.unreachableNames()
	for _, m := range c.Members() {
		if !m.Alive {
			names = append(names, m.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
