package appcache

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"klatch/proto"
	"klatch/store"
)

// This file lets the values outlive the last node. That node saves them in the store, and the roster in which it leaves
// refers to them. The next founder replaces that roster before it serves anything. So the values are used at most once,
// and a later crash cannot bring back a code that has been spent.

// partBytes is the size of one record, which every store accepts.
const partBytes = 256 << 10

// savedAt refers to the records of a snapshot.
type savedAt struct {
	Parts int    `json:"parts"`
	Sum   string `json:"sum"` // SHA-256 of the encoded snapshot
}

// snapshot is what the last node saves.
type snapshot struct {
	Lineage string
	At      time.Time // the TTLs count from then
	Tenants map[string]*savedTenant
	Changes []change
}

type savedTenant struct {
	LastPurge uint64 // a client that knows this epoch keeps its values
	// StoredEpoch is that of the tenant's purge record. It moves if the store goes back, or if nodes without a roster
	// write to the caches. The tenant's values are then out of date.
	StoredEpoch uint64
}

// save stores the values of a frozen leader, and then ends its roster.
func (s *Service) save(ctx context.Context, base roster) {
	limit, next := s.opts.SaveBytes(ctx), base.ended()
	s.mu.Lock()
	saved, omitted := takeSnapshot(&s.replica, limit)
	s.mu.Unlock()
	var err error
	if len(saved.Tenants) > 0 {
		next.Saved, err = s.writeSnapshot(ctx, saved)
	}
	s.mu.Lock()
	s.stopErr = nil
	if err != nil && !errors.Is(err, store.ErrFull) {
		s.storeErr = err // so it tries again
	} else if err != nil && s.replica.values.hasWritten() {
		s.stopErr = err
	} else if omitted > 0 {
		s.stopErr = fmt.Errorf("%d of them exceed the %d KiB that the last node may save", omitted, limit>>10)
	}
	s.mu.Unlock()
	if err == nil || errors.Is(err, store.ErrFull) {
		s.propose(ctx, base, next)
	}
}

// takeSnapshot returns as many values as fit into limit bytes, the small written ones first. It also returns the number
// of written values that do not fit.
func takeSnapshot(r *replica, limit int) (saved snapshot, omitted int) {
	saved = snapshot{Lineage: r.log.lineage, At: time.Now(), Tenants: map[string]*savedTenant{}}
	for tenant, t := range r.log.tenants {
		saved.Tenants[tenant] = &savedTenant{LastPurge: t.epoch}
	}
	for _, wanted := range []class{smallClass, largeClass, loadClass} {
		fits := func(v *value) bool {
			if v.class() != wanted || !v.isReplicated() {
				return false
			}
			limit -= v.encodedSize()
			if limit < 0 && wanted != loadClass {
				omitted++
			}
			return limit >= 0
		}
		for page := range r.valuePages(fits) {
			saved.Changes = append(saved.Changes, page...)
		}
	}
	return saved, omitted
}

func (s *Service) writeSnapshot(ctx context.Context, saved snapshot) (_ *savedAt, err error) {
	for tenant, t := range saved.Tenants {
		if t.StoredEpoch, err = s.opts.Purges.Current(ctx, purgeSpace(tenant)); err != nil {
			return nil, err
		}
	}
	encoded, _ := msgpack.Marshal(saved) // never fails
	at := &savedAt{Sum: checksum(encoded)}
	for part := range slices.Chunk(encoded, partBytes) {
		writing, cancel := context.WithTimeout(ctx, leaveTimeout)
		_, err := s.opts.Store.Put(writing, partKey(at.Parts), part, store.PutOptions{CAS: store.Any, TTL: maxTTL})
		cancel()
		if err != nil {
			s.deleteParts(ctx, at.Parts) // the sessions may need the room
			return nil, fmt.Errorf("save the application caches: %w", err)
		}
		at.Parts++
		s.mu.Lock()
		s.progressed = time.Now()
		s.mu.Unlock()
	}
	return at, nil
}

// found proposes next, which begins a lineage, with the values that base refers to.
func (s *Service) found(ctx context.Context, base, next roster) {
	if base.Saved != nil && !next.Waits {
		saved, err := s.readSnapshot(ctx, *base.Saved)
		s.mu.Lock()
		s.restored, s.storeErr = saved, err
		s.mu.Unlock()
		if err != nil {
			return
		}
		next.Parent = saved.Lineage
	}
	if s.propose(ctx, base, next) && base.Saved != nil {
		s.deleteParts(ctx, base.Saved.Parts)
	}
}

// readSnapshot returns the part of a snapshot that is still valid. That is nothing if a record is missing or corrupt.
func (s *Service) readSnapshot(ctx context.Context, at savedAt) (saved snapshot, _ error) {
	var encoded []byte
	for part := range at.Parts {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		record, err := s.opts.Store.Get(ctx, partKey(part))
		cancel()
		if unlessLost(err) != nil {
			return snapshot{}, fmt.Errorf("read the saved application caches: %w", err)
		}
		encoded = append(encoded, record.Value...)
	}
	if checksum(encoded) != at.Sum || msgpack.Unmarshal(encoded, &saved) != nil {
		return snapshot{}, nil
	}
	for tenant, t := range saved.Tenants {
		epoch, err := s.opts.Purges.Current(ctx, purgeSpace(tenant))
		if err != nil {
			return snapshot{}, err
		}
		if epoch != t.StoredEpoch {
			delete(saved.Tenants, tenant)
		}
	}
	return saved, nil
}

// applyTo fills a founder's empty replica, if that continues the snapshot's lineage.
func (saved snapshot) applyTo(r *replica, now time.Time) {
	if saved.Lineage != r.log.parent {
		return
	}
	for tenant, t := range saved.Tenants {
		r.apply(change{Tenant: tenant, Epoch: t.LastPurge, Floor: t.LastPurge}, now)
	}
	savedAt := now.Add(-max(now.Sub(saved.At), 0))
	for _, c := range saved.Changes {
		if saved.Tenants[c.Tenant] != nil {
			r.apply(c, savedAt)
		}
	}
}

// deleteParts frees the room of a snapshot. After a failure, the other records stay until they expire.
func (s *Service) deleteParts(ctx context.Context, parts int) {
	for part := range parts {
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		err := s.opts.Store.Delete(ctx, partKey(part), store.Any)
		cancel()
		if unlessLost(err) != nil {
			return
		}
	}
}

func partKey(part int) proto.Key { return proto.SavedCacheKey(proto.DefaultTenant, part) }

func checksum(encoded []byte) string { return fmt.Sprintf("%x", sha256.Sum256(encoded)) }
