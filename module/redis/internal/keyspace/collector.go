package keyspace

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// The collector deletes the pages that no key refers to. It keeps its progress in the ledgers, so any node can continue
// after a crash, and several may work on a tree at once.

const (
	// collectDelay is how long a node gathers the trees in which it has left garbage, before it collects them.
	collectDelay = time.Second
	// maxPending limits those trees. The next pass finds the others.
	maxPending = 10_000
	// collectEvery is the average time between two passes over all trees, in the whole cluster.
	collectEvery = time.Minute
	// collectShare limits the passes to about 1/collectShare of the time.
	collectShare = 20
	// collectBatch is the number of pages that are deleted between two updates of a ledger.
	collectBatch = 1000
)

// pendingTrees are the trees that this node is about to collect.
type pendingTrees struct {
	mu      sync.Mutex // guards the fields below
	trees   map[tenantTree]bool
	running bool
}

type tenantTree struct {
	tenant string
	id     uint64
}

// add reports whether the caller must start to call take.
func (p *pendingTrees) add(t tenantTree) (first bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	first = !p.running
	if first {
		p.running, p.trees = true, map[tenantTree]bool{}
	}
	if len(p.trees) < maxPending {
		p.trees[t] = true
	}
	return first
}

// take removes all trees. The caller must call it again unless there were none.
func (p *pendingTrees) take() map[tenantTree]bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	trees := p.trees
	p.running, p.trees = len(trees) > 0, map[tenantTree]bool{}
	return trees
}

// collectSoon collects a tree in the background.
func (m *Manager) collectSoon(tree uint64) {
	if !m.pending.add(tenantTree{m.opts.Tenant, tree}) {
		return
	}
	m.tasks.Go(func() {
		for clock.Sleep(m.life, collectDelay) == nil {
			trees := m.pending.take()
			if len(trees) == 0 {
				return
			}
			for t := range trees {
				_ = m.Tenant(t.tenant).collectTree(m.life, t.id) // the next pass tries again
			}
		}
	})
}

// StartCollector starts periodic passes over the trees of the given tenants, until the manager is closed. They find the
// pages of keys that have expired or were flushed, and those that a failed node has left. report receives their errors.
func (m *Manager) StartCollector(tenants iter.Seq[string], report func(error)) {
	m.tasks.Go(func() {
		for took := time.Duration(0); ; {
			pause := scanner.Pace{Interval: collectEvery, Share: collectShare}.After(took, 1)
			if m.opts.Peers != nil {
				pause *= time.Duration(max(len(m.opts.Peers.Members()), 1))
			}
			if clock.Sleep(m.life, pause/2+rand.N(pause)) != nil {
				return
			}
			began := time.Now()
			for tenant := range tenants {
				err := m.Tenant(tenant).collect(m.life)
				if m.life.Err() != nil || errors.Is(err, store.ErrUnavailable) { // outages are reported elsewhere
					break
				}
				if err != nil {
					report(fmt.Errorf("collecting the unused pages of tenant %s: %w", tenant, err))
				}
			}
			took = time.Since(began)
		}
	})
}

// collect is one pass over the tenant's trees.
func (m *Manager) collect(ctx context.Context) (failed error) {
	keys := make([]proto.Key, registryShards)
	for i := range keys {
		keys[i] = m.keyOf(treeDatabase, registryName(uint64(i)))
	}
	read, cancel := context.WithTimeout(ctx, record.WriteTimeout)
	defer cancel()
	shards, err := m.records.Store.GetMany(read, keys)
	if err != nil {
		return err
	}
	for i, shard := range shards {
		if shard.CAS == store.Absent {
			continue
		}
		r, err := decode(keys[i], shard.Value)
		if err != nil {
			failed = err
			continue
		}
		for _, tree := range registered(&r.record) {
			if err := m.collectTree(ctx, tree); errors.Is(err, store.ErrUnavailable) {
				return err
			} else if err != nil {
				failed = err
			}
		}
	}
	return failed
}

// collectTree deletes the garbage of a tree, which is all of it if its key no longer refers to it.
func (m *Manager) collectTree(ctx context.Context, tree uint64) error {
	var deleted []span
	for ctx.Err() == nil {
		var garbage []span
		err := m.Do(ctx, func(u *Txn) (err error) {
			u.Writing(true)
			garbage, err = u.claimGarbage(tree, deleted)
			return err
		})
		if len(garbage) == 0 || err != nil {
			return err
		}
		if err := m.deletePages(ctx, tree, garbage); err != nil {
			return err
		}
		deleted = garbage
	}
	return fmt.Errorf("%w: %w", store.ErrUnavailable, ctx.Err())
}

// claimGarbage removes the deleted pages from a tree's ledger, and returns the next ones to delete after the commit.
func (u *Txn) claimGarbage(tree uint64, deleted []span) (garbage []span, err error) {
	l, err := u.ledger(tree)
	if l == nil || err != nil {
		return nil, err
	}
	ends := make(map[uint64]uint64, len(deleted))
	for _, s := range deleted {
		ends[s.from] = s.to
	}
	changed, reserved := len(deleted) > 0, false
	for i := range l.spans {
		s := &l.spans[i]
		if s.reserved != 0 && int64(s.reserved) < u.manager.Skew().Now().Earliest.Unix() {
			s.reserved, changed = 0, true
		}
		s.from = max(s.from, ends[s.from])
		reserved = reserved || s.reserved != 0
	}
	l.spans = slices.DeleteFunc(l.spans, func(s span) bool { return s.from >= s.to })
	if l.owner != "" && !reserved {
		if owned, err := u.manager.owns(u.ctx, l, tree); err != nil {
			return nil, err
		} else if !owned {
			l.owner = ""
			l.spans = []span{{from: 1, to: l.next}}
			changed = true
		}
	}
	if l.owner == "" && len(l.spans) == 0 {
		return nil, errors.Join(u.setInternal(ledgerName(tree)), u.register(tree, false))
	}
	room := uint64(collectBatch)
	for _, s := range l.spans {
		if s.reserved == 0 && room > 0 {
			s.to = min(s.to, s.from+room)
			garbage = append(garbage, s)
			room -= s.to - s.from
		}
	}
	if changed {
		err = u.setLedger(tree, l)
	}
	return garbage, err
}

// owns reports whether the owner in a ledger still refers to the tree. If not, it never will again unless the ledger
// changes. That is why an expired record counts until the store drops it: a node with a slower clock could renew it.
func (m *Manager) owns(ctx context.Context, l *ledger, tree uint64) (bool, error) {
	key, barrier := m.key(l.owner), store.NewBarrier(m.records.Store)
	stored, err := m.records.Store.Get(ctx, key) // the near cache is for the keys that clients use
	if errors.Is(err, store.ErrNotFound) {
		return false, record.AwaitDurable(ctx, barrier)
	} else if err != nil {
		return false, err
	}
	r, err := decode(key, stored.Value)
	if err != nil {
		return false, err
	}
	if treeHeaderOf(&r.record).tree != tree {
		return false, record.AwaitDurable(ctx, barrier)
	}
	h, err := m.header(ctx, m.records.Now(), l.database)
	if r.record.Version > h.flushed || err != nil {
		return true, err
	}
	// Without listing, there is no sweep after a Flush.
	_, err = m.records.Store.Transact(ctx, []store.Change{
		{Verb: store.Delete, Key: key, PutOptions: store.PutOptions{CAS: stored.CAS}},
	})
	return false, err
}

func (m *Manager) deletePages(ctx context.Context, tree uint64, garbage []span) error {
	var changes []store.Change
	for _, s := range garbage {
		for page := s.from; page < s.to; page++ {
			changes = append(changes, store.Change{Verb: store.Delete, Key: m.pageKey(tree, page)})
		}
	}
	for batch := range slices.Chunk(changes, store.PortableChanges) {
		ctx, cancel := context.WithTimeout(ctx, record.WriteTimeout)
		_, err := m.records.Store.Transact(ctx, batch)
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}
