// Package scanner walks over stored records for background work, such as measuring usage and deleting what no request
// can reach any more. Listings for clients use package pager.
package scanner

import (
	"context"
	"errors"
	"time"

	"klatch/proto"
	"klatch/store"
)

// Timeout is the time that a pass may take, including the work that follows from it.
const Timeout = 10 * time.Minute

// Each calls visit for the records under prefix, as [store.List] does, and stops promptly when ctx ends. Its memory
// does not grow with the number of records.
func Each(ctx context.Context, s store.Store, prefix proto.Key, visit func(proto.Key, store.Record) error) error {
	return store.List(ctx, s, prefix, func(key proto.Key, stored store.Record) error {
		if err := ctx.Err(); err != nil { // a driver may check it only between pages
			return err
		}
		return visit(key, stored)
	})
}

// Delete deletes records under prefix, one at a time, and returns their number. pick selects a record and returns the
// CAS that it must still have. If the store cannot list, the records are left to expire.
func Delete(
	ctx context.Context, s store.Store, prefix proto.Key, pick func(proto.Key, store.Record) (store.CAS, bool),
) (deleted int, err error) {
	err = Each(ctx, s, prefix, func(key proto.Key, stored store.Record) error {
		cas, ok := pick(key, stored)
		if !ok {
			return nil
		}
		err := s.Delete(ctx, key, cas)
		if err == nil {
			deleted++
		}
		if errors.Is(err, store.ErrNotFound) || errors.Is(err, store.ErrConflict) {
			return nil
		}
		return err
	})
	if errors.Is(err, errors.ErrUnsupported) {
		return deleted, nil
	}
	return deleted, err
}

// Pace spaces out periodic passes, so that their share of the store's time does not grow with the data.
type Pace struct {
	Interval time.Duration // the shortest pause
	Share    int           // all nodes together spend at most one part in Share of the time on passes
}

// After returns the pause after a pass that took the given time, if the given number of nodes run such passes.
func (p Pace) After(took time.Duration, nodes int) time.Duration {
	return max(p.Interval, took*time.Duration(p.Share*nodes))
}
