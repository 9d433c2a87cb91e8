package admin

import (
	"context"
	"time"

	"klatch/internal/membership/identity"
	"klatch/internal/node"
)

// storeIDTimeout bounds the read of the store's ID.
const storeIDTimeout = 5 * time.Second

// Store tells the klatch store commands which store a node uses.
type Store struct {
	node.StoreLocation
	ID identity.ID `json:"id,omitempty"` // empty if the node cannot read it
}

// Store describes this node's store, even if that is down or lost.
func (s *Service) Store(ctx context.Context) Store {
	ctx, cancel := context.WithTimeout(ctx, storeIDTimeout)
	defer cancel()
	id, _ := identity.Read(ctx, s.Driver) // the node's problems have the cause
	return Store{StoreLocation: node.LocateStore(s.Config), ID: id}
}
