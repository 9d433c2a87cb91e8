package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"klatch/internal/access"
	"klatch/internal/record/pager"
	"klatch/internal/tenant"
	"klatch/proto"
)

// Tenant is a tenant's definition.
type Tenant struct {
	Name     string            `json:"name"`
	Version  string            `json:"version"`
	Hosts    []string          `json:"hosts"`
	Settings map[string]string `json:"settings"`
}

// DescribeTenant returns the definition in a tenant's record.
func DescribeTenant(t *proto.Tenant) Tenant {
	return Tenant{Name: t.Name, Version: t.Version.String(), Hosts: t.Hosts, Settings: t.Settings}
}

// DefaultTenant describes the default tenant. It has no record, so its hosts and settings are those of this node.
func (s *Service) DefaultTenant() Tenant {
	settings := map[string]string{}
	for _, effective := range s.Config.Explain(nil) {
		settings[effective.Key] = effective.Value
	}
	return DescribeTenant(&proto.Tenant{Name: proto.DefaultTenant, Hosts: s.Config.Hosts.List(), Settings: settings})
}

// ListTenants returns up to limit tenants whose names sort after the given one, without the default tenant.
func (s *Service) ListTenants(ctx context.Context, after string, limit int) (pager.Page[Tenant], error) {
	all, more, err := s.Registry.List(ctx, after, limit)
	page := pager.Page[*proto.Tenant]{Items: all}
	if more {
		page.Next = all[len(all)-1].Name
	}
	return convert(page, DescribeTenant), err
}

// ErrRestricted means that a change to a tenant requires the admin scope on all tenants.
var ErrRestricted = errors.New("the change affects other tenants")

// PutTenant creates or replaces a tenant for one of its admins. The admin of a single tenant may change only session
// and cookie settings, because the hosts and the other settings affect other tenants.
func (s *Service) PutTenant(
	ctx context.Context, caller *access.Token, draft tenant.Draft, condition tenant.Condition,
) (*proto.Tenant, error) {
	if !caller.Allows(access.Admin, "") {
		known, err := s.Registry.Get(ctx, draft.Name)
		if err != nil {
			return nil, err
		}
		if !slices.Equal(known.Hosts, draft.Hosts) ||
			!maps.Equal(restrictedSettings(known.Settings), restrictedSettings(draft.Settings)) {
			return nil, ErrRestricted
		}
		condition.Version = cmp.Or(condition.Version, known.Version) // a concurrent update would void the check
	}
	changed, err := s.Registry.Put(ctx, condition, draft)
	if err != nil {
		return nil, err
	}
	return changed[0], nil
}

// restrictedSettings returns the settings that a single tenant's admin may not change.
func restrictedSettings(settings map[string]string) map[string]string {
	given := maps.Clone(settings)
	maps.DeleteFunc(given, func(key, _ string) bool {
		return strings.HasPrefix(key, "session.") || strings.HasPrefix(key, "cookie.")
	})
	return given
}

// RedisSessionsRemain is the note for an operator who logs out all sessions of a tenant.
const RedisSessionsRemain = "Sessions that an application keeps in Redis keys remain. To end them, delete those keys " +
	"with redis-cli. FLUSHALL deletes all of the tenant's keys, including those that are not sessions."

// LoggedOut is the result of logging out all sessions of a tenant.
type LoggedOut struct {
	Receipt
	Note string `json:"note"`
}
