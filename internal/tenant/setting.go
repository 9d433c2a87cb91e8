package tenant

import (
	"context"
	"fmt"
	"maps"

	"klatch/proto"
)

// Set atomically changes one setting of a tenant, or removes it if value is empty. Unlike Put, it accepts the default
// tenant; see [Registry.Overrides]. It fails with ErrNotFound, or like Put.
func (r *Registry[T]) Set(ctx context.Context, name string, condition Condition, key, value string) error {
	_, err := r.change(ctx, func(known *state[T]) ([]*proto.Tenant, error) {
		var before *proto.Tenant
		next := proto.Tenant{Name: name}
		if site := known.definition(name); site != nil {
			before, next = site.Tenant, *site.Tenant
		} else if name != proto.DefaultTenant {
			return nil, fmt.Errorf("%w: %.80q", ErrNotFound, name)
		}
		if err := condition.check(before); err != nil || next.Settings[key] == value {
			return nil, err
		}
		settings := map[string]string{}
		maps.Copy(settings, next.Settings)
		settings[key] = value
		if value == "" {
			delete(settings, key)
		}
		if err := r.opts.Check(settings, next.Settings); err != nil {
			return nil, fmt.Errorf("%w: %s: %w", ErrInvalid, name, err)
		}
		next.Settings = settings
		return []*proto.Tenant{&next}, nil
	})
	return err
}

// Overrides returns the site that holds the default tenant's stored settings, or nil if it never had any. The nodes'
// configuration defines the default tenant, so no other method returns this site, and its Space is meaningless.
func (r *Registry[T]) Overrides() *Site[T] { return r.current.Load().overrides }

// definition returns the site that holds a tenant's stored settings, or nil.
func (t *table[T]) definition(name string) *Site[T] {
	if name == proto.DefaultTenant {
		return t.overrides
	}
	return t.names.get(name)
}
