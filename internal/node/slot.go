package node

import (
	"klatch/internal/config"
	"klatch/proto"
)

// Slot locates a module's state in each [Tenant]. It is an index, so requests pay for no map lookup.
type Slot[T any] struct{ index int }

// NewSlot adds state to each tenant. It must be called before the tenants are loaded.
//
// The node calls create for each version of a tenant, with the tenant's configuration and its stored definition. The
// default tenant has no stored definition. create must not retain t, which is copied.
func NewSlot[T any](s *Parts, create func(t *Tenant, cfg *config.Config, stored *proto.Tenant) *T) Slot[T] {
	s.slots = append(s.slots, func(t *Tenant, cfg *config.Config, stored *proto.Tenant) any {
		return create(t, cfg, stored)
	})
	return Slot[T]{index: len(s.slots) - 1}
}

// Of returns the state of t.
func (s Slot[T]) Of(t *Tenant) *T { return t.slots[s.index].(*T) }

// fillSlots creates the modules' state for t.
func (s *Parts) fillSlots(t *Tenant, cfg *config.Config, stored *proto.Tenant) {
	t.slots = make([]any, len(s.slots))
	for i, create := range s.slots {
		t.slots[i] = create(t, cfg, stored)
	}
}
