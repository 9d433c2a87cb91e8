package sessiondb

import (
	"slices"
	"testing"
)

func TestManagerReportsTenantsWithoutUsersOnce(t *testing.T) {
	var got []string
	configure := func(opts *Options) {
		opts.Reports.OnNoUsers = func(tenant string, _ int) { got = append(got, tenant) }
	}
	onVirtualTime(t, configure, func(t *testing.T, n *nodes) {
		// Each call gets a new manager, as after a change of the tenant's settings.
		create := func(node int, tenant, user string) *Session {
			draft := Draft{User: user, Attributes: map[string]Value{"x": Bytes(nil)}}
			s, err := n.all[node].ForTenant(tenant, Settings{}).Create(t.Context(), draft)
			if err != nil {
				t.Fatal(err)
			}
			return s
		}
		create(0, "login", "ann")
		elsewhere := create(1, "read", "ann")
		_, err := n.all[0].ForTenant("read", Settings{}).Load(t.Context(), elsewhere.ID(), LoadOptions{})
		if err != nil {
			t.Fatal(err)
		}
		for tenant, count := range map[string]int{
			"login": manySessions, "read": manySessions, "few": manySessions - 1, "anonymous": 2 * manySessions,
		} {
			for range count {
				create(0, tenant, "")
			}
		}
		if want := []string{"anonymous"}; !slices.Equal(got, want) {
			t.Errorf("reported tenants = %q, want %q", got, want)
		}
	})
}
