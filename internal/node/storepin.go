package node

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"klatch/internal/storage/backup"
	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// storePin ties the writes and the cached state of a node to one ID of its store. A restore or a move changes the ID.
// The store then refuses the node's writes, and the node stops serving from memory within [backup.NoticeTime].
type storePin struct {
	id      atomic.Pointer[string]    // the ID that writes require; nil until the node has read it
	checked atomic.Pointer[time.Time] // when the last check of the ID began; nil before the first one
	foreign atomic.Bool               // the store has another ID than the one that the cached state belongs to
}

// set pins all later writes to a store.
func (p *storePin) set(to identity) {
	id, _, _ := strings.Cut(to.id, fileMark)
	p.id.Store(&id)
}

// holds reports whether cached state may be served. It is false after a pause of the process, until the next check.
// A check that fails counts too, because outages of the store have their own rules.
func (p *storePin) holds(now time.Time) bool {
	checked := p.checked.Load()
	return !p.foreign.Load() && (checked == nil || clock.Elapsed(*checked, now) < backup.NoticeTime)
}

// pin returns the pin for a write. A program may write before its node has identified the store.
func (n *Node) pin(ctx context.Context) (store.Pin, error) {
	pin := store.Pin{Tenant: proto.DefaultTenant}
	if id := n.storePin.id.Load(); id != nil {
		pin.ID = *id
		return pin, nil
	}
	record, err := n.store.Get(ctx, proto.StoreIDKey(pin.Tenant))
	if err != nil {
		return pin, fmt.Errorf("%w: read the ID of the store: %v", store.ErrUnavailable, err)
	}
	if pin.ID = string(record.Value); backup.Restoring(pin.ID) || backup.Moved(pin.ID) {
		return pin, store.ErrReplaced
	}
	return pin, nil
}

// restoredInPlace reports whether the store has new records behind the connection that the node has open.
func restoredInPlace(known, found identity) bool {
	return !backup.Restoring(found.id) && !backup.Moved(found.id) && found.file() == known.file()
}

// adoptRestoredStore changes over to a restored store without a restart. Writes stay pinned to the old ID until the
// node has dropped all state that belongs to the replaced records.
func (n *Node) adoptRestoredStore(ctx context.Context, found identity) error {
	n.observed.Refuse(nil) // for the tenants; the node stays not ready
	w := &n.storeWatch
	n.tenants.Reset()
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	if err := n.tenants.Refresh(ctx); err != nil {
		_ = n.checkUsable(ctx, found.id) // names a missing key
		return err
	}
	n.sessions.DiscardUnsaved()
	switch {
	case backup.Restoring(w.known.id) || backup.Moved(w.known.id):
		n.dropCachedRecords() // this node has served nothing, so it has seen no write get lost
	case backup.Copied(found.id): // no write is lost, but the purge generations are now those of another store
		n.purges.PurgeBefore(now())
		n.dropCachedRecords()
	default:
		n.resetCachedState()
	}
	w.former, w.known = w.known.id, found
	return nil
}

// reloadTimeout limits one attempt to read all tenants from a restored store.
const reloadTimeout = 30 * time.Second
