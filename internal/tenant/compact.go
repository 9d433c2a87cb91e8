package tenant

import (
	"context"
	"fmt"
	"time"

	"go.uber.org/zap"

	"klatch/internal/record"
	"klatch/proto"
	"klatch/store"
)

const (
	// compactThreshold is the log size, in tenants, that triggers compaction into the shards. The log must stay short,
	// because every change rewrites it.
	compactThreshold = 128
	// typicalBytes converts the log's size in bytes to tenants, so that a few large tenants also trigger compaction.
	typicalBytes = 2 << 10
	// compactTimeout bounds one compaction.
	compactTimeout = 30 * time.Second
)

// compact starts a background compaction once the log has compactThreshold tenants. At twice that size the background
// task is falling behind, so compact runs synchronously to apply backpressure.
//
// Concurrent compactions are safe: a shard ignores changes that it already has, and a tenant leaves the log only after
// its shard has been written.
func (r *Registry[T]) compact(ctx context.Context, size int) {
	switch {
	case size < compactThreshold:
	case r.compacting.CompareAndSwap(false, true):
		r.tasks.Go(func() {
			defer r.compacting.Store(false)
			r.compactNow(r.life)
		})
	case size >= 2*compactThreshold:
		r.compactNow(ctx)
	}
}

func (r *Registry[T]) compactNow(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, compactTimeout)
	defer cancel()
	if err := r.compactOnce(ctx); err != nil && r.life.Err() == nil {
		r.opts.Logger.Warn("tenant log compaction failed; will retry on the next change", zap.Error(err))
	}
}

func (r *Registry[T]) compactOnce(ctx context.Context) error {
	known, err := r.refresh(ctx)
	if err != nil {
		return err
	}
	record := known.record()
	through := record.Version
	parts := make([][]*proto.Tenant, proto.TenantShards)
	for _, changed := range record.Recent {
		i := shardOf(changed.Name)
		parts[i] = append(parts[i], changed)
	}
	err = forEachShard(func(i int) error {
		if len(parts[i]) == 0 {
			return nil
		}
		return r.updateShard(ctx, i, known, parts[i], through)
	})
	if err != nil {
		return err
	}
	_, err = r.updateLog(ctx, func(known *state[T]) (*proto.TenantLog, error) {
		record := known.record()
		if record.Compacted >= through {
			return nil, nil // already compacted concurrently
		}
		return record.Without(through, r.engine.Clock.Next(record.Version), r.engine.Writer), nil
	})
	return err
}

// updateShard applies changes from the log to shard i. through is the log's version, which the shard stores so that no
// change is applied twice. A corrupt shard is rebuilt from known.
func (r *Registry[T]) updateShard(
	ctx context.Context, i int, known *state[T], changes []*proto.Tenant, through proto.Version,
) error {
	shards := r.shards()
	shards.Corrupt = func() *proto.TenantShard { return &proto.TenantShard{Tenants: known.shard(i)} }
	key := proto.TenantShardKey(proto.DefaultTenant, i)
	_, err := record.Update(ctx, shards, key, func(
		shard *proto.TenantShard,
	) (*record.Write[*proto.TenantShard], error) {
		if shard == nil {
			shard = &proto.TenantShard{}
		}
		if shard.Through >= through {
			return nil, nil
		}
		next := merged(shard, changes, through)
		return &record.Write[*proto.TenantShard]{
			Value: next, Encoded: next.Encode(), TTL: store.Forever,
		}, nil
	})
	if err != nil {
		return fmt.Errorf("write shard %d of the tenants: %w", i, err)
	}
	return nil
}

// merged returns shard with the changes from log version through applied. Swept tenants are dropped.
func merged(shard *proto.TenantShard, changes []*proto.Tenant, through proto.Version) *proto.TenantShard {
	next := *shard
	next.Through = through
	next.Tenants = nil
	changed := map[string]*proto.Tenant{}
	for _, t := range changes {
		if t.Version > shard.Through {
			changed[t.Space()] = t
		}
	}
	for _, t := range shard.Tenants {
		if changed[t.Space()] == nil {
			next.Tenants = append(next.Tenants, t)
		}
	}
	for _, t := range changes {
		if changed[t.Space()] == t && t.State != proto.TenantSwept {
			next.Tenants = append(next.Tenants, t)
		}
	}
	return &next
}
