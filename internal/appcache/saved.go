package appcache

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/vmihailenco/msgpack/v5"

	"klatch/proto"
	"klatch/store"
)

// This file lets the values outlive the last node. That node saves them in the store, and the roster in which it leaves
// refers to them. The next founder replaces that roster before it serves anything. So the values are used at most once,
// and a later crash cannot bring back a code that has been spent.

const (
	// partBytes is the size of one record, which every store accepts.
	partBytes = 256 << 10
	// saveTime is how long the last node adds values. The other nodes of an embedded store stay for leaveTimeout.
	saveTime = 10 * time.Second
	// savedLifetime frees the room of records that no founder has deleted.
	savedLifetime = 365 * 24 * time.Hour
)

// savedAt refers to the records of a snapshot. Together, they have the snapshot, and then each page of its changes.
type savedAt struct {
	Parts int    `json:"parts"`
	Sum   []byte `json:"sum"` // SHA-256
}

// snapshot is what the last node saves.
type snapshot struct {
	Lineage string
	At      time.Time // the TTLs count from then
	Tenants map[string]*savedTenant
	changes []change
}

type savedTenant struct {
	LastPurge uint64 // a client that knows this epoch keeps its values
	// StoredEpoch is that of the tenant's purge record. It moves if the store goes back, or if nodes without a roster
	// write to the caches. The tenant's values are then out of date.
	StoredEpoch uint64
}

// save stores the values of a frozen leader, and then ends its roster.
func (s *Service) save(ctx context.Context, base roster) {
	next, saved := base.ended(), snapshot{Lineage: base.Lineage, At: time.Now(), Tenants: map[string]*savedTenant{}}
	s.mu.Lock()
	for tenant, t := range s.replica.log.tenants {
		saved.Tenants[tenant] = &savedTenant{LastPurge: t.epoch}
	}
	s.mu.Unlock()
	at, omitted, err := s.writeSnapshot(ctx, saved)
	if err != nil {
		s.deleteParts(ctx, at.Parts) // the sessions may need the room
	} else if at.Parts > 0 {
		next.Saved = &at
	}
	s.mu.Lock()
	s.stopErr = nil
	if err != nil && !errors.Is(err, store.ErrFull) {
		s.storeErr = err // so it tries again
	} else if err != nil && s.replica.values.hasWritten() {
		s.stopErr = err
	} else if omitted > 0 {
		s.stopErr = fmt.Errorf("the last node had no room or time to save %d of them in the store", omitted)
	}
	s.mu.Unlock()
	if err == nil || errors.Is(err, store.ErrFull) {
		s.propose(ctx, base, next)
	}
}

// writeSnapshot saves as many values as it may, the small written ones first. It counts the written ones it omits.
func (s *Service) writeSnapshot(ctx context.Context, saved snapshot) (at savedAt, omitted int, err error) {
	ctx, cancel := context.WithTimeout(ctx, leaveTimeout)
	defer cancel()
	for tenant, t := range saved.Tenants {
		if t.StoredEpoch, err = s.opts.Purges.Current(ctx, purgeSpace(tenant)); err != nil {
			return at, 0, err
		}
	}
	var unwritten bytes.Buffer
	room, sum := s.opts.SaveBytes(ctx), sha256.New()
	encoder := msgpack.NewEncoder(io.MultiWriter(&unwritten, sum))
	flush := func(minBytes int) {
		for ; err == nil && unwritten.Len() >= minBytes && len(saved.Tenants) > 0; at.Parts++ {
			opts := store.PutOptions{CAS: store.Any, TTL: savedLifetime}
			_, err = s.opts.Store.Put(ctx, partKey(at.Parts), unwritten.Next(partBytes), opts)
		}
	}
	err = encoder.Encode(saved)
	s.mu.Lock()
	fits := func(v *value) bool {
		if v.isReplicated() {
			room -= v.encodedSize()
		}
		if room < 0 && !v.Filled {
			omitted++
		}
		return room >= 0 && v.isReplicated()
	}
	for page := range s.replica.valuePages(fits, func() time.Time { return saved.At }) {
		s.mu.Unlock()
		if len(page) > 0 && err == nil {
			err = encoder.Encode(page)
		}
		flush(partBytes)
		if time.Since(saved.At) > saveTime {
			room = -1
		}
		s.mu.Lock()
	}
	s.mu.Unlock()
	flush(1)
	at.Sum = sum.Sum(nil)
	return at, omitted, err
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
	sum, unread := sha256.Sum256(encoded), bytes.NewReader(encoded)
	decoder := msgpack.NewDecoder(unread)
	isWhole := bytes.Equal(sum[:], at.Sum) && decoder.Decode(&saved) == nil
	for isWhole && unread.Len() > 0 {
		var page []change
		isWhole = decoder.Decode(&page) == nil
		saved.changes = append(saved.changes, page...)
	}
	if !isWhole {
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
	for _, c := range saved.changes {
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
