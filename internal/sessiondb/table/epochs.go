package table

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

// Epochs reads and writes the epochs of all tenants on one node. It is safe for concurrent use.
type Epochs struct {
	records    *record.Engine
	Handle     record.Handle[*Epoch]
	prefetches *Pool
	logouts    *journal.Journal
}

// newEpochTable returns a table that calls changed when a peer has written an epoch.
func newEpochTable(records *record.Engine, logouts *journal.Journal, changed func(proto.Key)) *Epochs {
	t := &Epochs{records: records, logouts: logouts, prefetches: &Pool{slots: make(chan struct{}, 1)}}
	t.Handle = record.NewTable(records, record.Kind[*Epoch]{
		ID: proto.KindEpoch, Decode: t.decodeChecked,
		Missing: func() *Epoch { return &Epoch{} },
		Corrupt: func(error) (*Epoch, error) { return &Epoch{Version: corruptEpoch}, nil },
		OnNotification: func(_ proto.Sender, notification proto.Notification) {
			if n, ok := notification.(proto.Invalidate); ok {
				changed(n.Key)
			}
		},
	})
	return t
}

// Epoch is a decoded epoch. It is shared between requests and immutable.
type Epoch proto.TenantEpoch

func decodeEpoch(_ proto.Key, data []byte) (*Epoch, error) {
	epoch, err := proto.DecodeTenantEpoch(data)
	return (*Epoch)(epoch), err
}

// Versions implements record.Value.
func (e *Epoch) Versions() (version, changed proto.Version) { return e.Version, e.Version }

// Size implements record.Value.
func (e *Epoch) Size() int { return 40 + 8*len(e.Earlier) }

// Expired implements record.Value.
func (e *Epoch) Expired(time.Time) bool { return false }

// epochLookup is the result of [Epochs.Lookup].
type epochLookup struct {
	epoch   proto.Version
	err     error
	pending <-chan epochLookup // set while the store is being read
}

// Wait returns the epoch.
func (l epochLookup) Wait() (proto.Version, error) {
	if l.pending != nil {
		l = <-l.pending
	}
	return l.epoch, l.err
}

// Lookup finds a tenant's epoch, nearly always in memory. Otherwise it starts a store read in the background, so that
// the caller can read another record in the same round trip. The caller must call wait on the result.
func (t *Epochs) Lookup(ctx context.Context, tenant string, now time.Time) epochLookup {
	if entry, ok := t.Handle.Recent(proto.TenantEpochKey(tenant), now, epochMaxAge); ok {
		return epochLookup{epoch: t.current(tenant, entry.Value.Version)}
	}
	result := make(chan epochLookup, 1)
	go func() {
		epoch, err := t.Get(ctx, tenant)
		result <- epochLookup{epoch: epoch, err: err}
	}()
	return epochLookup{pending: result}
}

// Get returns a tenant's epoch from the cache or the store.
func (t *Epochs) Get(ctx context.Context, tenant string) (proto.Version, error) {
	current, err := t.Read(ctx, tenant, record.Session)
	return current.Version, err
}

// successor reads the store, and returns the epoch that followed epoch, or epoch itself if it is still current.
func (t *Epochs) successor(ctx context.Context, tenant string, epoch proto.Version) (proto.Version, error) {
	current, err := t.Read(ctx, tenant, record.Latest)
	for _, earlier := range current.Earlier {
		if earlier > epoch {
			return earlier, nil
		}
	}
	return current.Version, err
}

// prefetch caches a tenant's epoch in the background, unless another prefetch is running. A node needs the epoch to
// serve the replicas of that tenant's sessions during a store outage.
func (t *Epochs) prefetch(tenant string) {
	key := proto.TenantEpochKey(tenant)
	now := t.records.Now()
	if t.records.Replicate == nil || t.Handle.Usable(key, now) || !t.records.InSync(now) {
		return
	}
	t.prefetches.Try(epochMaxAge, func(ctx context.Context) {
		_ = t.records.Prefetch(ctx, []proto.Key{key}) // the next call tries again
	})
}

// Peek returns the cached epoch of a tenant, however old it is.
func (t *Epochs) Peek(tenant string) (epoch proto.Version, ok bool) {
	entry, ok := t.Handle.Peek(proto.TenantEpochKey(tenant))
	if !ok {
		return 0, false
	}
	return t.current(tenant, entry.Value.Version), true
}

// hasEnded reports whether this node knows, without a store read, that a LogoutAll has ended a session.
func (t *Epochs) hasEnded(r *rules.Revision) bool {
	epoch, _ := t.Peek(r.Key.Tenant)
	return r.TenantEpoch < epoch // a session from a later epoch only shows that the cached one is stale
}

func (t *Epochs) Read(ctx context.Context, tenant string, level record.Level) (Epoch, error) {
	entry, err := t.Handle.Get(ctx, proto.TenantEpochKey(tenant), record.Want{Level: level})
	switch {
	case errors.Is(err, store.ErrNotFound):
		return Epoch{Version: t.current(tenant, 0)}, nil
	case err != nil:
		return Epoch{}, err
	}
	epoch := *entry.Value
	epoch.Version = t.current(tenant, epoch.Version)
	return epoch, nil
}

// Advance starts a new epoch and returns it.
func (t *Epochs) Advance(ctx context.Context, tenant string) (proto.Version, error) {
	change := func(old *Epoch) (*record.Write[*Epoch], error) {
		var next proto.TenantEpoch
		if old != nil {
			next = proto.TenantEpoch(*old)
			earlier := append(slices.Clone(old.Earlier), old.Version)
			next.Earlier = earlier[max(0, len(earlier)-maxEarlierEpochs):]
		}
		next.Version = t.records.Clock.Next(t.current(tenant, next.Version))
		value := Epoch(next)
		return &record.Write[*Epoch]{Value: &value, Encoded: next.Encode(), TTL: store.Forever}, nil
	}
	saved, err := record.Update(ctx, t.Handle, proto.TenantEpochKey(tenant), change)
	if err != nil {
		return 0, err
	}
	return saved.Version, nil
}
