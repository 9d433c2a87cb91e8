package listeners

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb/reminder"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

// This file enforces the quota on what ended sessions leave in the store: the attributes in their tombstones, and their
// reminders. It runs in the background, so no request waits for it.

// Trimmer returns the [quota.Trimmer] for all tenants.
func Trimmer(sessions *table.Sessions) quota.Trimmer {
	return func(ctx context.Context, request quota.Trim) (bool, error) {
		return Of(sessions.Scope(request.Tenant)).trim(ctx, request)
	}
}

func (l Listeners) trim(ctx context.Context, request quota.Trim) (freed bool, err error) {
	ctx = monitor.WithLane(ctx, monitor.BackgroundLane)
	if request.Class == quota.Ended {
		return l.discardOldest(ctx, request)
	}
	return l.Sessions.Reminders.Compact(ctx, request.Tenant, func(queue reminder.Name, r proto.Reminder) bool {
		var due proto.Version
		err := l.inspect(ctx, r.ID, record.Latest, func(entry *table.Entry) error {
			due = l.Sessions.Rules().NextCheck(queue.Listener, r, entry.Value, 0)
			return nil
		})
		return err == nil && due == 0
	})
}

// discardOldest drops the state of the sessions that have ended first. One pass finds out how many, and a second one
// drops them, so that the memory does not grow with their number.
func (l Listeners) discardOldest(ctx context.Context, request quota.Trim) (freed bool, err error) {
	var total int64
	excess := map[int64]int64{} // bytes, by the second in which the sessions ended
	err = l.eachRetained(ctx, func(_ string, ended, bytes int64) {
		excess[ended] += bytes
		total += bytes
	})
	if err != nil || total <= request.Above {
		return false, err
	}
	for _, second := range slices.Sorted(maps.Keys(excess)) {
		excess[second] = min(excess[second], total-request.Target)
		total -= excess[second]
	}

	var discarded atomic.Bool
	var writes errgroup.Group
	writes.SetLimit(table.BulkWorkers)
	err = l.eachRetained(ctx, func(id string, ended, bytes int64) {
		if excess[ended] <= 0 {
			return
		}
		excess[ended] -= bytes
		writes.Go(func() error {
			return l.inspect(ctx, id, record.Latest, func(entry *table.Entry) error {
				if entry.Value == nil || entry.Value.Retained() == 0 {
					return nil
				}
				err := l.release(ctx, l.Sessions.Rules().Discard(table.ForRules(entry)))
				discarded.CompareAndSwap(false, err == nil)
				return err
			})
		})
	})
	_ = writes.Wait() // the next pass tries again
	return discarded.Load(), err
}

// eachRetained visits the records of class quota.Ended. ended is when the session ended, in Unix seconds. Records that
// no listener awaits are backdated by NoticeRetention, so that discardOldest drops them first.
func (l Listeners) eachRetained(ctx context.Context, visit func(id string, ended, bytes int64)) error {
	records := l.Records
	now := records.Skew.Now().Earliest
	prefix := l.Key("")
	return scanner.Each(ctx, records.Store, prefix, func(key proto.Key, stored store.Record) error {
		r, err := table.Decode(key, stored.Value)
		if err == nil && r.Expired(now) && table.DeadClass(r) == quota.Ended {
			ended, _ := r.Deadline()
			if !r.IsLive() {
				ended = r.End.At.Time()
			}
			if r.Notice == nil && !r.HasListener() {
				ended = ended.Add(-rules.NoticeRetention)
			}
			visit(key.ID, ended.Unix(), quota.RecordBytes(key, stored.Value))
		}
		return nil
	})
}
