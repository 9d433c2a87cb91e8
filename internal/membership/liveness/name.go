package liveness

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"time"

	"klatch/internal/clock"
	"klatch/internal/storage/encryption"
	"klatch/proto"
	"klatch/store"
)

// write writes this node's liveness record, and resolves name conflicts with other incarnations:
//
//   - At startup, a node overwrites any existing record, whose writer is usually dead.
//   - If that writer is alive, it notices and rewrites its record. The new node yields when that has happened
//     twice. Once proves nothing: a store that goes back in time, as in a failover, also brings the record back.
//   - A node that has not renewed its record for recordTTL loses its name to its replacement.
func (m *Monitor) write(now time.Time) (store.CAS, error) {
	key := nodeKey(m.opts.Self.Node)
	put := func(cas store.CAS) (store.CAS, error) {
		ctx, cancel := context.WithTimeout(m.ctx, storeTimeout)
		defer cancel()
		keys := m.opts.Keys.get()
		record := proto.NodeRecord{
			Incarnation: m.opts.Self.Incarnation,
			Address:     string(keys.Seal(key, []byte(m.opts.Address))),
			PublicKey:   string(keys.Seal(key, m.opts.PublicKey)),
			Renewed:     string(keys.Seal(key, strconv.AppendInt(nil, m.opts.Now().UnixMilli(), 10))),
		}
		if m.opts.API != nil {
			api := m.opts.API()
			record.Caching = m.opts.Caching
			record.API.Address = string(keys.Seal(key, []byte(api.Address)))
			record.API.ServerName = string(keys.Seal(key, []byte(api.ServerName)))
		}
		opts := store.PutOptions{CAS: cas, TTL: recordTTL, Durability: store.Relaxed} // the next renewal restores it
		return m.opts.Store.Put(ctx, key, record.Encode(), opts)
	}
	first := m.renewed.IsZero()
	if !first {
		cas, err := put(m.cas)
		if !errors.Is(err, store.ErrConflict) && !errors.Is(err, store.ErrNotFound) {
			return cas, err
		}
	}
	ctx, cancel := context.WithTimeout(m.ctx, storeTimeout)
	defer cancel()
	found, err := m.opts.Store.Get(ctx, key)
	if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
		return 0, err
	}
	if other, err := m.opts.Keys.decode(key.ID, found.Value); found.CAS != 0 && err == nil &&
		other.Incarnation != m.opts.Self.Incarnation {
		switch {
		case first:
			m.replaced = other.Incarnation
		case other.Incarnation == m.replaced && (m.revived == 0 || m.revived == found.CAS):
			m.revived = found.CAS
		case other.Incarnation == m.replaced, clock.Elapsed(m.renewed, now) > recordTTL:
			m.gone = true
			m.opts.Taken(other)
			return 0, nil
		}
	}
	return put(store.Any)
}

// renewedAt returns the time in a decoded record, or zero if it has none.
func renewedAt(record proto.NodeRecord) time.Time {
	ms, err := strconv.ParseInt(record.Renewed, 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.UnixMilli(ms)
}

// Find reads a node's liveness record. It returns store.ErrNotFound if there is none.
func Find(ctx context.Context, records store.Store, keys Keys, name string) (proto.NodeRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	found, err := records.Get(ctx, nodeKey(name))
	if err != nil {
		return proto.NodeRecord{}, err
	}
	return keys.decode(name, found.Value)
}

// PublicKey reads the public key of an incarnation. It returns store.ErrNotFound if the node has no record, if the
// record is that of another incarnation, or if it holds no authentic key.
func PublicKey(ctx context.Context, records store.Store, keys Keys, of proto.Sender) (ed25519.PublicKey, error) {
	record, err := Find(ctx, records, keys, of.Node)
	if err == nil && (record.Incarnation != of.Incarnation || len(record.PublicKey) != ed25519.PublicKeySize) {
		err = store.ErrNotFound
	}
	if err != nil {
		return nil, fmt.Errorf("read the public key of node %s: %w", of.Node, err)
	}
	return ed25519.PublicKey(record.PublicKey), nil
}

// Keys returns the current keys for encryption at rest. A nil Keys means no encryption.
type Keys func() encryption.Keys

func (k Keys) get() encryption.Keys {
	if k == nil {
		return encryption.Off()
	}
	return k()
}

// decode decodes a node's record. It leaves a field empty unless it can be decrypted, and the address unless it is an
// IP:port.
func (k Keys) decode(name string, value []byte) (proto.NodeRecord, error) {
	record, err := proto.DecodeNodeRecord(value)
	for _, field := range []*string{
		&record.Address, &record.PublicKey, &record.API.Address, &record.API.ServerName, &record.Renewed,
	} {
		text, _ := k.get().Open(nodeKey(name), []byte(*field))
		*field = string(text)
	}
	address, invalid := netip.ParseAddrPort(record.Address)
	record.Address = ""
	if invalid == nil {
		record.Address = address.String()
	}
	return record, err
}
