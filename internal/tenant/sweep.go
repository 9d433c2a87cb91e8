package tenant

import (
	"context"
	"errors"
	"time"

	"go.uber.org/zap"

	"klatch/proto"
	"klatch/store"
)

const (
	// sweepGrace is the time after the removal of a tenant during which requests may still write its records. After
	// this time, all nodes know of the removal, and all requests of the tenant have ended. A sweep that begins earlier
	// may miss records.
	sweepGrace = time.Minute
	// sweepTimeout is the time limit for one sweep.
	sweepTimeout = 10 * time.Minute
	// sweepBatchSize is how many keys are listed before their records are deleted.
	sweepBatchSize = 1000
)

// sweptKinds has the kinds of records that a sweep deletes.
var sweptKinds = [...]proto.Kind{proto.KindSession, proto.KindUser, proto.KindDocument, proto.KindOperation, proto.KindValue, proto.KindPurges, proto.KindOrigin, proto.KindDamaged}

// ended returns the definition that replaces the definition of a removed tenant. Without a Lister, this node cannot find the
// records of the tenant. Then the tenant counts as swept at once.
func (r *Registry[T]) ended(t *proto.Tenant) *proto.Tenant {
	end := *t
	end.State = proto.TenantRemoved
	if r.opts.Lister == nil {
		end.State = proto.TenantSwept
	}
	return &end
}

// sweepRemoved starts a background task that deletes the records of removed tenants. It skips tenants that were removed
// less than a minute ago.
func (r *Registry[T]) sweepRemoved() {
	var old []*proto.Tenant
	for _, t := range r.current.Load().removed {
		if r.settled(t) {
			old = append(old, t)
		}
	}
	if len(old) == 0 || !r.sweeping.CompareAndSwap(false, true) {
		return
	}
	r.tasks.Go(func() {
		defer r.sweeping.Store(false)
		for _, t := range old {
			r.sweep(t)
		}
	})
}

func (r *Registry[T]) settled(t *proto.Tenant) bool {
	return r.opts.Now().Sub(t.Version.Time()) > sweepGrace
}

// sweep deletes the records of a removed tenant, to free space in the store. No request can read these records any
// more. If the time sweepGrace has passed since the removal, sweep also marks the tenant as swept in the log.
func (r *Registry[T]) sweep(t *proto.Tenant) {
	if r.opts.Lister == nil {
		return
	}
	ctx, cancel := context.WithTimeout(r.life, sweepTimeout)
	defer cancel()
	last := r.settled(t)
	n, err := r.delete(ctx, t.Space())
	if err == nil && last {
		_, err = r.change(ctx, func(known *state[T]) ([]*proto.Tenant, error) {
			left := known.removed[t.Space()]
			if left == nil {
				return nil, nil // another node has already marked the tenant as swept
			}
			end := *left
			end.State = proto.TenantSwept
			return []*proto.Tenant{&end}, nil
		})
	}
	switch {
	case r.life.Err() != nil:
	case err != nil:
		r.opts.Logger.Warn("cannot delete the records of a removed tenant; this node will try again", zap.String("tenant", t.Name), zap.Error(err))
	case n > 0:
		r.opts.Logger.Info("deleted the records of a removed tenant", zap.String("tenant", t.Name), zap.Int("records", n))
	}
}

// delete deletes all records of a space, and returns their number. It lists up to sweepBatchSize keys, deletes their
// records, and then lists again. Some stores do not allow changes during a list.
func (r *Registry[T]) delete(ctx context.Context, space string) (n int, err error) {
	for _, kind := range sweptKinds {
		for {
			keys, err := r.listBatch(ctx, proto.Key{Tenant: space, Kind: kind})
			if err != nil {
				return n, err
			}
			if len(keys) == 0 {
				break
			}
			for _, key := range keys {
				if err := r.opts.Store.Delete(ctx, key, store.Any); err != nil && !errors.Is(err, store.ErrNotFound) {
					return n, err
				}
				n++
			}
		}
	}
	return n, nil
}

var errBatchFull = errors.New("batch is full")

// listBatch returns the keys of up to sweepBatchSize records. prefix has their tenant and kind.
func (r *Registry[T]) listBatch(ctx context.Context, prefix proto.Key) (keys []proto.Key, err error) {
	err = r.opts.Lister.List(ctx, prefix, func(key proto.Key, _ store.Record) error {
		keys = append(keys, key)
		if len(keys) == sweepBatchSize {
			return errBatchFull
		}
		return nil
	})
	if errors.Is(err, errBatchFull) {
		err = nil
	}
	return keys, err
}
