package keyspace

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/proto"
	"klatch/store"
)

// Modified pages are normally overwritten in the transaction that writes their root. If they are too many, they are
// written ahead under new numbers, where no reader looks, and the transaction only makes the root refer to them.
const (
	maxInPlacePages = 512
	maxInPlaceBytes = 4 << 20
	// maxAheadBytes keeps a batch of pages below etcd's default limit of 1.5 MiB.
	maxAheadBytes = 1 << 20
	// maxAheadAttempts limits how often one transaction writes ahead, since no quota covers the pages of a failure.
	maxAheadAttempts = 8
)

var errAheadAttempts = fmt.Errorf("%w: other clients keep changing the keys of this large write", store.ErrUnavailable)

// reservation identifies the page numbers that one attempt has reserved in a tree.
type reservation struct{ tree, first uint64 }

// treeWrite is the commit of one key's tree.
type treeWrite struct {
	value *usedValue
	tree  tree             // with its final ID
	fresh bool             // the tree does not exist in the store
	nodes []*node          // to be written, without the top
	pages map[*node]uint64 // their numbers
}

type pageWrites = []record.Write[*revision]

// sealTrees replaces the drafts among the transaction's values with roots that can be stored, and updates the ledgers
// of their trees. It returns the pages that the commit must write. If ahead is set, or they are too many, it writes
// them itself.
func (u *Txn) sealTrees(ahead bool) (pageWrites, error) {
	trees, err := u.treeWrites()
	if len(trees) == 0 || err != nil {
		return nil, err
	}
	var count, size int
	var newest proto.Version
	for _, w := range trees {
		for _, n := range w.nodes {
			count++
			size += totalBytes(n.members)
		}
		if w.value.base != nil {
			newest = max(newest, w.value.base.Value.record.Version) // no page is newer than its root
		}
	}
	ahead = ahead || count > maxInPlacePages || size > maxInPlaceBytes
	if ahead {
		if err := u.admit(); err != nil {
			return nil, err
		}
	}
	var writes pageWrites
	stamp := u.manager.records.Clock.Next(newest)
	for _, w := range trees {
		if err := u.numberPages(w, ahead); err != nil {
			return nil, err
		}
		pages := w.encode(u.manager, stamp)
		if !ahead {
			writes = append(writes, pages...)
		} else if err := u.writeAhead(w.value, pages); err != nil {
			return nil, err
		}
	}
	u.inPlace = len(writes)
	return writes, nil
}

// treeWrites returns the trees that are modified, or stored under another key than before. A tree belongs to one key,
// so a value that is stored under a second key is copied.
func (u *Txn) treeWrites() (trees []*treeWrite, err error) {
	if !slices.ContainsFunc(u.order, func(v *usedValue) bool { return v.written && v.now != nil && v.now.Paged }) {
		return nil, nil
	}
	taken := map[uint64]bool{}
	for _, v := range u.order {
		if id := v.storedTree(); id == treeHeaderOf(v.now).tree {
			taken[id] = true
		}
	}
	for _, v := range u.order {
		h := treeHeaderOf(v.now)
		moved := h.tree != v.storedTree()
		if !v.written || !moved && h.draft == 0 || h.height == 0 {
			continue
		}
		c := Open(u, v.database, nil, v.now.Type, v.now)
		if c.err != nil {
			return nil, c.err
		}
		w := &treeWrite{value: v, tree: *c.tree, fresh: h.tree == 0 || moved && taken[h.tree]}
		if !w.fresh && slices.ContainsFunc(trees, func(other *treeWrite) bool { return other.tree.id == h.tree }) {
			return nil, u.mismatch(&w.tree, v.key) // one of the two roots predates a rename
		}
		taken[h.tree] = true
		if w.fresh {
			w.tree.id = max(rand.Uint64(), 1)
			w.tree.freed = nil
		}
		w.gather(&c, c.tree.top.node)
		if c.err != nil {
			return nil, c.err
		}
		trees = append(trees, w)
	}
	return trees, nil
}

// gather adds the nodes below n that must be written.
func (w *treeWrite) gather(c *Collection, n *node) {
	if w.fresh {
		c.prefetch(n.children)
	}
	for i, ref := range n.children {
		if !w.fresh && (ref.node == nil || ref.node.epoch == 0) {
			continue
		}
		if below := c.load(n, i); below != nil {
			w.nodes = append(w.nodes, below)
			w.gather(c, below)
		}
	}
}

// admit returns the error of a commit that would exceed a quota, so that no pages are written ahead for it.
func (u *Txn) admit() error {
	var charges []quota.Charge
	for _, v := range u.order {
		if v.written {
			charges = append(charges, v.charge(u.manager, u.Now))
		}
	}
	err := u.manager.records.Quotas.Admit(u.ctx, charges...)
	if err == nil {
		u.manager.records.Quotas.Settle(false, charges...)
	}
	return err
}

// numberPages sets w.pages, and records new pages, freed pages and a new owner in the tree's ledger.
func (u *Txn) numberPages(w *treeWrite, ahead bool) error {
	w.pages = make(map[*node]uint64, len(w.nodes))
	freed := slices.Clip(w.tree.freed)
	var unnumbered []*node
	for _, n := range w.nodes {
		stored := n.page != 0 && !w.fresh
		if stored && !ahead {
			w.pages[n] = n.page
			continue
		}
		unnumbered = append(unnumbered, n)
		if stored {
			freed = append(freed, n.page)
		}
	}
	if len(unnumbered) == 0 && len(freed) == 0 && w.tree.id == w.value.storedTree() {
		return nil
	}
	l, first, err := u.allocate(w, uint64(len(unnumbered)), ahead)
	if err != nil {
		return err
	}
	for i, n := range unnumbered {
		w.pages[n] = first + uint64(i)
	}
	l.free(freed)
	if len(freed) > 0 {
		u.garbage = append(u.garbage, w.tree.id)
	}
	l.database = w.value.database
	l.owner = w.value.key.ID
	w.tree.next = l.next
	return u.setLedger(w.tree.id, l)
}

// allocate takes count page numbers, from first on. They are the tree's once the returned ledger is committed.
func (u *Txn) allocate(w *treeWrite, count uint64, ahead bool) (l *ledger, first uint64, err error) {
	ahead = ahead && count > 0
	if ahead {
		if first, err = u.manager.reserve(u.ctx, w, count); err != nil {
			return nil, 0, err
		}
		if first != 0 {
			delete(u.snapshot, u.manager.ledgerKey(w.tree.id)) // it predates the reservation
			u.reserved = append(u.reserved, reservation{w.tree.id, first})
		}
	}
	l, err = u.openLedger(w)
	switch {
	case err != nil:
		return nil, 0, err
	case l == nil, !w.fresh && l.next < w.tree.next: // a stale ledger would hand out numbers that are in use
		return nil, 0, u.mismatch(&w.tree, u.manager.ledgerKey(w.tree.id))
	case !ahead:
		first, l.next = l.next, l.next+count
	case !l.redeem(first):
		return nil, 0, store.ErrConflict // the collector was faster
	}
	return l, first, nil
}

// reserve commits a reservation of count page numbers, so that the collector finds the pages if their root is never
// written. It returns the first, or zero if the tree has been deleted.
func (m *Manager) reserve(ctx context.Context, w *treeWrite, count uint64) (first uint64, err error) {
	err = m.Do(ctx, func(u *Txn) error {
		l, err := u.openLedger(w)
		first = 0
		if l == nil || err != nil {
			return err
		}
		first, l.next = l.next, l.next+count
		until := u.manager.Skew().Latest(u.Now).Add(reservationTime)
		l.spans = append(l.spans, span{first, l.next, uint64(until.Unix())})
		return u.setLedger(w.tree.id, l)
	})
	if errors.Is(err, record.ErrOutcomeUnknown) {
		err = notApplied(err)
	}
	return first, err
}

// abandon turns reservations into garbage in the background, instead of waiting for them to expire. It ignores those
// that a commit has redeemed.
func (m *Manager) abandon(reserved []reservation) {
	if len(reserved) == 0 {
		return
	}
	m.tasks.Go(func() {
		for _, r := range reserved {
			err := m.Do(m.life, func(u *Txn) error {
				u.Writing(true)
				l, err := u.ledger(r.tree)
				if l == nil || !l.cancel(r.first) {
					return err
				}
				return u.setLedger(r.tree, l)
			})
			if err != nil || m.life.Err() != nil {
				return // the rest expire
			}
			m.collectSoon(r.tree)
		}
	})
}

// notApplied returns the error for an ambiguous write that no client can observe.
func notApplied(err error) error { return fmt.Errorf("%w: %v", store.ErrUnavailable, err) }

// openLedger returns the ledger of a tree, or nil if the tree has been deleted. It registers a fresh tree.
func (u *Txn) openLedger(w *treeWrite) (*ledger, error) {
	l, err := u.ledger(w.tree.id)
	switch {
	case err != nil:
		return nil, err
	case l == nil && w.fresh:
		return &ledger{database: w.value.database, owner: w.value.key.ID, next: 1}, u.register(w.tree.id, true)
	case l == nil || l.owner == "":
		return nil, nil
	}
	return l, nil
}

// encode replaces the key's value with the tree's root, and returns the writes of its pages.
func (w *treeWrite) encode(m *Manager, stamp proto.Version) (writes pageWrites) {
	appendChildren := func(members [][]byte, n *node) [][]byte {
		members = slices.Grow(members, 2*len(n.children))
		for _, ref := range n.children {
			if page, written := w.pages[ref.node]; written {
				ref.page, ref.stamp = page, stamp
			}
			members = ref.appendTo(members)
		}
		return members
	}
	for _, n := range w.nodes {
		made := &revision{record: Value{Type: PageValue, Members: appendChildren(n.members, n)}}
		made.record.Stamp(stamp, m.records.Writer)
		encoded := made.record.Encode()
		write := record.Write[*revision]{
			Key: m.pageKey(w.tree.id, w.pages[n]), Value: made.seal(encoded), Encoded: encoded, TTL: store.Forever,
			// The root is charged for its pages.
			Charge: quota.Charge{Tenant: m.opts.Tenant, Class: quota.Internal},
		}
		if !w.fresh && w.pages[n] == n.page {
			write.Base = n.base
		}
		writes = append(writes, write)
	}
	w.tree.draft = 0
	root := *w.value.now
	root.Members = appendChildren([][]byte{w.tree.header().encode()}, w.tree.top.node)
	w.value.now = &root
	return writes
}

// writeAhead stores new pages in batches that every store accepts. It bypasses the near caches, which cannot have them.
// It stops with store.ErrConflict as soon as their root has changed.
func (u *Txn) writeAhead(root *usedValue, pages pageWrites) error {
	for len(pages) > 0 {
		changes := []store.Change{record.Unchanged(root.key, root.base)}
		for size := 0; len(pages) > 0 && len(changes) < store.PortableChanges; pages = pages[1:] {
			size += len(pages[0].Encoded)
			if size > maxAheadBytes && len(changes) > 1 {
				break
			}
			changes = append(changes, store.Change{
				Verb: store.Put, Key: pages[0].Key, Value: pages[0].Encoded,
				PutOptions: store.PutOptions{TTL: store.Forever},
			})
		}
		if _, err := u.manager.records.Store.Transact(u.ctx, changes); errors.Is(err, store.ErrAmbiguous) {
			u.reserved = nil // the batch may still arrive, so the reservation must run its time
			return notApplied(err)
		} else if err != nil {
			return fmt.Errorf("writing pages: %w", err)
		}
	}
	return nil
}

// addedBytes returns how much of the new value of v the transaction must write. Pages that it keeps do not count.
func (u *Txn) addedBytes(v *usedValue) int {
	h := treeHeaderOf(v.now)
	switch {
	case h.tree == 0 || v.copied:
		return Size(v.now)
	case h.draft == 0:
		return 0
	}
	return min(int(h.size), u.drafts[h.draft-1].added)
}

// holdsOriginal reports whether some key has the tree itself rather than a copy of it.
func (u *Txn) holdsOriginal(tree uint64) bool {
	return slices.ContainsFunc(u.order, func(v *usedValue) bool {
		return !v.copied && treeHeaderOf(v.now).tree == tree
	})
}

// collectLater tells the collector about the pages that the committed transaction has left behind.
func (u *Txn) collectLater() {
	for _, v := range u.order {
		if id := v.storedTree(); v.written && id != 0 && id != treeHeaderOf(v.now).tree {
			u.manager.collectSoon(id)
		}
	}
	for _, id := range u.garbage {
		u.manager.collectSoon(id)
	}
}
