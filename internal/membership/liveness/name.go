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
//   - A node that has not renewed its record for recordTTL has lost its name to the one that has replaced it.
func (m *Monitor) write(ctx context.Context, now time.Time) (store.CAS, error) {
	key := proto.NodeKey(m.opts.Tenant, m.opts.Self.Node)
	put := func(cas store.CAS) (store.CAS, error) {
		record := proto.NodeRecord{Incarnation: m.opts.Self.Incarnation, Address: m.opts.Address}
		return m.opts.Store.Put(ctx, key, record.Encode(), store.PutOptions{CAS: cas, TTL: recordTTL})
	}
	first := m.renewed.IsZero()
	if !first {
		cas, err := put(m.cas)
		if !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotFound) {
			return cas, err
		}
	}
	found, err := m.opts.Store.Get(ctx, key)
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return 0, err
	}
	if other, err := proto.DecodeNodeRecord(found.Value); found.CAS != 0 && err == nil && other.Incarnation != m.opts.Self.Incarnation {
		switch {
		case first:
			m.replaced = other.Incarnation
		case other.Incarnation == m.replaced, clock.Elapsed(m.renewed, now) > recordTTL:
			m.gone = true
			m.opts.Taken(other)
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
