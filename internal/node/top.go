package node

import (
	"cmp"
	"context"
	"slices"

	"klatch/cluster"
	"klatch/internal/membership/inspect"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/proto"
)

// top serves inspect.TopMethod.
func (n *Node) top(ctx context.Context, about inspect.Subject) (top inspect.Top, err error) {
	var space string
	if about.Tenant != "" {
		found, err := n.tenants.ByName(about.Tenant)
		if err != nil {
			return top, err
		}
		space = found.Space
	}
	top.Hottest, top.Contended = n.records.Busiest(space), n.records.Contended(space)
	top.Quotas = fullest(n.records.Quotas.Tenants(), about.Tenant)
	if slices.Index(cluster.Ready(n.cluster), n.config.Name) == 0 && !n.observed.Refuses() {
		top.Largest = new(n.records.Largest(ctx, n.scanStore, space, n.spaces))
	}
	return top, nil
}

// spaces returns the key prefixes of all tenants.
func (n *Node) spaces() []string {
	all := []string{proto.DefaultTenant}
	for _, t := range n.tenants.All() {
		all = append(all, t.Value().Space)
	}
	return all
}

// fullest ranks the classes that the named tenant uses, or that any tenant does if name is empty.
func fullest(tenants []quota.Tenant, name string) (all []inspect.Quota) {
	for _, t := range tenants {
		for i, bytes := range t.Usage {
			if class := quota.Class(i); bytes > 0 && (name == "" || t.Name == name) {
				all = append(all, inspect.Quota{
					Tenant: t.Name, Class: class.String(), Bytes: uint64(bytes), Limit: uint64(t.Limits.Of(class)),
				})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b inspect.Quota) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(b.Bytes, a.Bytes))
	})
	return all[:min(len(all), record.MaxRanked)]
}
