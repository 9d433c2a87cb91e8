package liveness

import (
	"context"
	"errors"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// write writes this node's record. If the record is from another start of a node with this name, write decides who keeps the name:
//
//   - At its start, a node replaces the record that it finds. Usually the process that wrote it is dead.
//   - If this process is alive, it finds its record replaced, and writes it again. The new node then gives way.
//   - A node that has not renewed its record for lapseAfter has lost its name to the one that has replaced it.
func (p *Monitor) write(ctx context.Context, now time.Time) (store.CAS, error) {
	key := proto.NodeKey(p.opts.Tenant, p.opts.Self.Node)
	put := func(cas store.CAS) (store.CAS, error) {
		record := proto.NodeRecord{Incarnation: p.opts.Self.Incarnation, Address: p.opts.Address}
		return p.opts.Store.Put(ctx, key, record.Encode(), store.PutOptions{CAS: cas, TTL: lapseAfter})
	}
	first := p.renewed.IsZero()
	if !first {
		cas, err := put(p.cas)
		if !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotFound) {
			return cas, err
		}
	}
	found, err := p.opts.Store.Get(ctx, key)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return 0, err
	}
	if other, err := proto.DecodeNodeRecord(found.Value); found.CAS != 0 && err == nil && other.Incarnation != p.opts.Self.Incarnation {
		switch {
		case first:
			p.replaced = other.Incarnation
		case other.Incarnation == p.replaced, clock.Elapsed(p.renewed, now) > lapseAfter:
			p.gone = true
			p.opts.Taken(other)
			return 0, nil
		}
	}
	return put(store.Any)
}

// Find returns the record of a node. It reports false if the store has none, or does not answer.
func Find(ctx context.Context, records store.Store, tenant, name string) (proto.NodeRecord, bool) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	found, err := records.Get(ctx, proto.NodeKey(tenant, name))
	if err != nil {
		return proto.NodeRecord{}, false
	}
	record, err := proto.DecodeNodeRecord(found.Value)
	return record, err == nil
}
