package liveness

import (
	"context"
	"errors"
	"time"

	"klatch/internal/sys/clock"
	"klatch/proto"
	"klatch/store"
)

// write writes this node's liveness record, and resolves name conflicts with other incarnations:
//
//   - At startup, a node overwrites any existing record, whose writer is usually dead.
//   - If that writer is alive, it notices and rewrites its record. The new node then yields.
//   - A node that has not renewed its record for recordTTL loses its name to its replacement.
func (m *Monitor) write(ctx context.Context, now time.Time) (store.CAS, error) {
	key := nodeKey(m.opts.Self.Node)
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
	if other, err := proto.DecodeNodeRecord(found.Value); found.CAS != 0 && err == nil &&
		other.Incarnation != m.opts.Self.Incarnation {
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

// Find reads a node's liveness record. It returns store.ErrNotFound if there is none.
func Find(ctx context.Context, records store.Store, name string) (proto.NodeRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	found, err := records.Get(ctx, nodeKey(name))
	if err != nil {
		return proto.NodeRecord{}, err
	}
	return proto.DecodeNodeRecord(found.Value)
}
