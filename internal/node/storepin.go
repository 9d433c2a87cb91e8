package node

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/identity"
	"klatch/proto"
	"klatch/store"
)

// storePin ties a node's writes and cached state to one store ID. A restore changes the ID; the store then rejects the
// node's writes, and the node stops serving from memory within [identity.NoticeTime].
type storePin struct {
	id      atomic.Pointer[string]    // the ID that writes require; nil until the node has read it
	checked atomic.Pointer[time.Time] // when the last check of the ID began; nil before the first one
	foreign atomic.Bool               // the cached state belongs to a different store ID
}

// set pins all later writes to a store.
func (p *storePin) set(to storeIdentity) { p.id.Store(new(to.bare())) }

// holds reports whether cached state may be served. After a process pause it is false until the next check. Failed
// checks count too, because store outages are handled separately.
func (p *storePin) holds(now time.Time) bool {
	checked := p.checked.Load()
	return !p.foreign.Load() && (checked == nil || clock.Elapsed(*checked, now) < identity.NoticeTime)
}

// pin returns the pin for a write. A program may write before its node has identified the store.
func (n *Node) pin(ctx context.Context) (store.Pin, error) {
	pin := store.Pin{Tenant: proto.DefaultTenant}
	if id := n.storePin.id.Load(); id != nil {
		pin.ID = *id
		return pin, nil
	}
	record, err := n.store.Get(ctx, idKey)
	if err != nil {
		return pin, fmt.Errorf("%w: read the ID of the store: %v", store.ErrUnavailable, err)
	}
	pin.ID = string(record.Value)
	if identity.ID(pin.ID).Restoring() {
		return pin, store.ErrReplaced
	}
	return pin, nil
}

// restoredInPlace reports whether the store's contents were replaced behind the node's open connection.
func restoredInPlace(known, found storeIdentity) bool {
	return !identity.ID(found.id).Restoring() && found.file() == known.file()
}

// adoptRestoredStore switches to a restored store without a restart. Writes stay pinned to the old ID until all state
// derived from the replaced records has been dropped.
func (n *Node) adoptRestoredStore(ctx context.Context, found storeIdentity) error {
	n.observed.Refuse(nil) // lets the tenants reload; the node stays not ready
	w := &n.storeWatch
	n.tenants.Reset()
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	if err := n.tenants.Refresh(ctx); err != nil {
		_ = n.checkUsable(ctx, found.id) // reports a missing key
		return err
	}
	n.sessions.DiscardUnsaved()
	if identity.ID(w.known.id).Restoring() {
		n.dropCachedRecords() // this node served nothing, so it observed no lost write
	} else {
		n.rollbacks.Report() // drops all cached state before it returns; peers follow within two seconds
	}
	w.former, w.known = w.known.id, found
	return nil
}

// reloadTimeout limits one attempt to read all tenants from a restored store.
const reloadTimeout = 30 * time.Second
