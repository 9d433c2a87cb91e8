package appcache

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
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
	Tenants map[string]savedTenant
	Changes []change
}

type savedTenant struct {
	LastPurge uint64 // a client that knows this epoch keeps its values
	// StoredEpoch is that of the tenant's purge record. It moves if the store goes back, or if nodes without a roster
	// write to the caches. The tenant's values are then out of date.
	StoredEpoch uint64
}

// restored is the valid part of a snapshot, for a founder's lineage.
type restored struct {
	snapshot
	lineage string
}

// save stores the values of a frozen leader, and then proposes next, which has no members.
func (s *Service) save(ctx context.Context, base, next roster) {
	limit := s.opts.SaveBytes(ctx)
	s.mu.Lock()
	saved, omitted := takeSnapshot(&s.replica, limit)
	s.mu.Unlock()
	var err error
	if len(saved.Tenants) > 0 {
		next.Saved, err = s.writeSnapshot(ctx, saved)
	}
	isFinal := errors.Is(err, store.ErrFull) || errors.Is(err, store.ErrTooLarge)
	s.mu.Lock()
	s.stopErr = nil
	switch {
	case err != nil && !isFinal:
		s.storeErr = err
	case err != nil && s.hasWrittenValues():
		s.stopErr = err
	case omitted > 0:
		s.stopErr = fmt.Errorf("%d of them do not fit into the %d KiB that the last node may save in the store",
			omitted, limit>>10)
	}
	s.mu.Unlock()
	if err == nil || isFinal {
		s.propose(ctx, base, next)
	}
}

// takeSnapshot returns as many values as fit into limit bytes, the small written ones first. It also returns the number
// of written values that do not fit.
func takeSnapshot(r *replica, limit int) (saved snapshot, omitted int) {
	saved = snapshot{Lineage: r.log.lineage, At: time.Now(), Tenants: map[string]savedTenant{}}
	for tenant, epoch := range r.log.lastPurges(slices.Collect(maps.Keys(r.values.spaces))) {
		saved.Tenants[tenant] = savedTenant{LastPurge: epoch}
	}
	for _, wanted := range []class{smallClass, largeClass, loadClass} {
		fits := func(v *value) bool {
			if v.class() != wanted || !v.isReplicated() {
				return false
			}
			if v.encodedSize() > limit {
				if wanted != loadClass {
					omitted++
				}
				return false
			}
			limit -= v.encodedSize()
			return true
		}
		for page := range r.valuePages(fits) {
			saved.Changes = append(saved.Changes, page...)
		}
	}
	return saved, omitted
}

func (s *Service) writeSnapshot(ctx context.Context, saved snapshot) (*savedAt, error) {
	for tenant, t := range saved.Tenants {
		var err error
		if t.StoredEpoch, err = s.opts.Purges.Current(ctx, purgeSpace(tenant)); err != nil {
			return nil, err
		}
		saved.Tenants[tenant] = t
		s.progress.Add(1)
	}
	encoded, err := msgpack.Marshal(saved)
	if err != nil {
		return nil, err
	}
	at := &savedAt{Sum: checksum(encoded)}
	for part := range slices.Chunk(encoded, partBytes) {
		ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
		_, err := s.opts.Store.Put(ctx, partKey(at.Parts), part, store.PutOptions{CAS: store.Any, TTL: maxTTL})
		cancel()
		if err != nil {
			s.deleteParts(context.WithoutCancel(ctx), at.Parts) // the sessions may need the room
			return nil, fmt.Errorf("save the application caches: %w", err)
		}
		at.Parts++
		s.progress.Add(1)
	}
	return at, nil
}

// found proposes next, which begins a lineage, with the values that base refers to.
func (s *Service) found(ctx context.Context, base, next roster) {
	if base.Saved != nil && !next.Waits {
		saved, err := s.readSnapshot(ctx, *base.Saved)
		s.mu.Lock()
		s.restored = &restored{saved, next.Lineage}
		if err != nil {
			s.storeErr = err
		}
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
		if err != nil && !errors.Is(err, store.ErrNotFound) && !errors.Is(err, store.ErrCorrupt) {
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

// applyTo fills a founder's empty replica. It does nothing if saved is nil, or is meant for another lineage.
func (saved *restored) applyTo(r *replica, now time.Time) {
	if saved == nil || saved.lineage != r.log.lineage {
		return
	}
	for tenant, t := range saved.Tenants {
		r.apply(change{Tenant: tenant, Epoch: t.LastPurge, Floor: t.LastPurge}, now)
	}
	savedAt := now.Add(-max(now.Sub(saved.At), 0))
	for _, c := range saved.Changes {
		if _, isValid := saved.Tenants[c.Tenant]; isValid {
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
		if err != nil && !errors.Is(err, store.ErrNotFound) {
			return
		}
	}
}

func partKey(part int) proto.Key { return proto.SavedCacheKey(proto.DefaultTenant, part) }

func checksum(encoded []byte) string {
	sum := sha256.Sum256(encoded)
	return hex.EncodeToString(sum[:])
}
