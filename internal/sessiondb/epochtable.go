package sessiondb

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/internal/sessiondb/journal"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
	"klatch/store"
)

// A tenant's epoch is the version of its last LogoutAll. A session records the epoch when it begins, and keeps it
// through all saves, rotations and logins that carry its values over. It is valid only while the tenant has the same
// epoch. So one write ends all sessions, including any that a request in flight derives from them. Epochs are compared
// only for equality to decide that, so clocks do not matter.

const (
	// epochMaxAge is how long a node that may be missing invalidations relies on one read of an epoch. It is within the
	// staleness bound.
	epochMaxAge = time.Second
	// maxEarlierEpochs limits proto.TenantEpoch.Earlier, which tells when a session was logged out. A session from a
	// still older epoch is just as invalid, but its tombstone gets a later time.
	maxEarlierEpochs = 8
	// corruptEpoch stands in for an epoch that cannot be decoded. That ends the sessions, and allows new ones.
	corruptEpoch proto.Version = 1
)

// epochTable reads and writes the epochs of all tenants on one node. It is safe for concurrent use.
type epochTable struct {
	records    *record.Engine
	table      record.Handle[*epochRecord]
	prefetches *pool
	logouts    *journal.Journal
}

// newEpochTable returns a table that calls changed when a peer has written an epoch.
func newEpochTable(records *record.Engine, logouts *journal.Journal, changed func(proto.Key)) *epochTable {
	t := &epochTable{records: records, logouts: logouts, prefetches: &pool{slots: make(chan struct{}, 1)}}
	t.table = record.NewTable(records, record.Kind[*epochRecord]{
		ID: proto.KindEpoch, Decode: t.decodeChecked,
		Missing: func() *epochRecord { return &epochRecord{} },
		Corrupt: func(error) (*epochRecord, error) { return &epochRecord{Version: corruptEpoch}, nil },
		OnNotification: func(_ proto.Sender, notification proto.Notification) {
			if n, ok := notification.(proto.Invalidate); ok {
				changed(n.Key)
			}
		},
	})
	return t
}

// epochRecord is a decoded epoch. It is shared between requests and immutable.
type epochRecord proto.TenantEpoch

func decodeEpoch(_ proto.Key, data []byte) (*epochRecord, error) {
	epoch, err := proto.DecodeTenantEpoch(data)
	return (*epochRecord)(epoch), err
}

// Versions implements record.Value.
func (e *epochRecord) Versions() (version, changed proto.Version) { return e.Version, e.Version }

// Size implements record.Value.
func (e *epochRecord) Size() int { return 40 + 8*len(e.Earlier) }

// Expired implements record.Value.
func (e *epochRecord) Expired(time.Time) bool { return false }

// epochLookup is the result of [epochTable.lookup].
type epochLookup struct {
	epoch   proto.Version
	err     error
	pending <-chan epochLookup // set while the store is being read
}

// wait returns the epoch.
func (l epochLookup) wait() (proto.Version, error) {
	if l.pending != nil {
		l = <-l.pending
	}
	return l.epoch, l.err
}

// lookup finds a tenant's epoch, nearly always in memory. Otherwise it starts a store read in the background, so that
// the caller can read another record in the same round trip. The caller must call wait on the result.
func (t *epochTable) lookup(ctx context.Context, tenant string, now time.Time) epochLookup {
	if entry, ok := t.table.Recent(proto.TenantEpochKey(tenant), now, epochMaxAge); ok {
		return epochLookup{epoch: t.current(tenant, entry.Value.Version)}
	}
	result := make(chan epochLookup, 1)
	go func() {
		epoch, err := t.get(ctx, tenant)
		result <- epochLookup{epoch: epoch, err: err}
	}()
	return epochLookup{pending: result}
}

// get returns a tenant's epoch from the cache or the store.
func (t *epochTable) get(ctx context.Context, tenant string) (proto.Version, error) {
	current, err := t.read(ctx, tenant, record.Session)
	return current.Version, err
}

// successor reads the store, and returns the epoch that followed epoch, or epoch itself if it is still current.
func (t *epochTable) successor(ctx context.Context, tenant string, epoch proto.Version) (proto.Version, error) {
	current, err := t.read(ctx, tenant, Latest)
	for _, earlier := range current.Earlier {
		if earlier > epoch {
			return earlier, nil
		}
	}
	return current.Version, err
}

// prefetch caches a tenant's epoch in the background, unless another prefetch is running. A node needs the epoch to
// serve the replicas of that tenant's sessions during a store outage.
func (t *epochTable) prefetch(tenant string) {
	key := proto.TenantEpochKey(tenant)
	now := t.records.Now()
	if t.records.Replicate == nil || t.table.Usable(key, now) || !t.records.InSync(now) {
		return
	}
	t.prefetches.try(epochMaxAge, func(ctx context.Context) {
		_ = t.records.Prefetch(ctx, []proto.Key{key}) // the next call tries again
	})
}

// peek returns the cached epoch of a tenant, however old it is.
func (t *epochTable) peek(tenant string) (epoch proto.Version, ok bool) {
	entry, ok := t.table.Peek(proto.TenantEpochKey(tenant))
	if !ok {
		return 0, false
	}
	return t.current(tenant, entry.Value.Version), true
}

// hasEnded reports whether this node knows, without a store read, that a LogoutAll has ended a session.
func (t *epochTable) hasEnded(r *rules.Revision) bool {
	epoch, _ := t.peek(r.Key.Tenant)
	return r.TenantEpoch < epoch // a session from a later epoch only shows that the cached one is stale
}

func (t *epochTable) read(ctx context.Context, tenant string, level Level) (epochRecord, error) {
	entry, err := t.table.Get(ctx, proto.TenantEpochKey(tenant), record.Want{Level: level})
	switch {
	case errors.Is(err, store.ErrNotFound):
		return epochRecord{Version: t.current(tenant, 0)}, nil
	case err != nil:
		return epochRecord{}, err
	}
	epoch := *entry.Value
	epoch.Version = t.current(tenant, epoch.Version)
	return epoch, nil
}

// advance starts a new epoch and returns it.
func (t *epochTable) advance(ctx context.Context, tenant string) (proto.Version, error) {
	change := func(old *epochRecord) (*record.Write[*epochRecord], error) {
		var next proto.TenantEpoch
		if old != nil {
			next = proto.TenantEpoch(*old)
			earlier := append(slices.Clone(old.Earlier), old.Version)
			next.Earlier = earlier[max(0, len(earlier)-maxEarlierEpochs):]
		}
		next.Version = t.records.Clock.Next(t.current(tenant, next.Version))
		value := epochRecord(next)
		return &record.Write[*epochRecord]{Value: &value, Encoded: next.Encode(), TTL: store.Forever}, nil
	}
	saved, err := record.Update(ctx, t.table, proto.TenantEpochKey(tenant), change)
	if err != nil {
		return 0, err
	}
	return saved.Version, nil
}
