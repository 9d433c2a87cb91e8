package reminder

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/record"
	"klatch/internal/storage/scanner"
	"klatch/proto"
	"klatch/store"
)

const (
	// A poll begins no further round after maxRounds or pollTime. A round reads at most maxPages pages.
	maxRounds = 256
	pollTime  = time.Second
	maxPages  = 32
	// retryAfter postpones a page or a reminder that has failed, so that it does not hold up the others.
	retryAfter = 5 * time.Second
)

// Consumer handles the reminders that are due.
type Consumer interface {
	// Room returns how many reminders to check next. Zero ends the poll.
	Room() int
	// Check returns when a reminder is due again, or zero to remove it. It is called concurrently. Other consumers may
	// check the same reminder, even after this one has returned zero.
	Check(context.Context, proto.Reminder) (due proto.Version, err error)
}

// poll is the state of one call of [Queues.Poll].
type poll struct {
	*Queues
	name     Name
	consumer Consumer
	began    time.Time
	dueBy    time.Time // began, by the slowest of the cluster's clocks
	rounds   int
	err      error // the first failure that is not confined to some shards
}

// Poll passes due reminders to a consumer. more is true if it has stopped before the last one. It goes on after a
// failure, and returns no error for one that is confined to some shards of the store.
func (q *Queues) Poll(ctx context.Context, name Name, consumer Consumer) (more bool, err error) {
	var found [heads]*storedPage
	var errs [heads]error
	var reads sync.WaitGroup
	for i := range uint32(heads) {
		reads.Go(func() { found[i], errs[i] = q.read(ctx, name.head(i), record.Latest) })
	}
	reads.Wait()
	if !slices.Contains(errs[:], nil) {
		return false, errs[0]
	}
	p := &poll{Queues: q, name: name, consumer: consumer, began: q.records.Now(), dueBy: q.records.Skew.Now().Earliest}
	for _, i := range rand.Perm(heads) {
		if !p.failed(errs[i]) && p.consume(ctx, name.head(uint32(i)), found[i]) {
			return true, p.err
		}
	}
	return false, p.err
}

// failed notes err, and reports whether it is an error.
func (p *poll) failed(err error) bool {
	if !errors.Is(err, store.ErrPartial) {
		p.err = cmp.Or(p.err, definite(err))
	}
	return err != nil
}

func (p *poll) isDue(e proto.Reminder) bool { return !e.Due.Time().After(p.dueBy) }

func (p *poll) retryTime() proto.Version { return proto.VersionAt(p.records.Now().Add(retryAfter)) }

// consume works on one head until nothing is due there. It returns true if the poll must end first.
func (p *poll) consume(ctx context.Context, key proto.Key, head *storedPage) (more bool) {
	if _, busy := p.polled.LoadOrStore(key, nil); busy {
		return false
	}
	defer p.polled.Delete(key)
	for slices.ContainsFunc(head.Value.Entries, p.isDue) {
		if p.consumer.Room() == 0 || p.rounds == maxRounds || p.records.Now().Sub(p.began) > pollTime {
			return true
		}
		p.rounds++
		var err error
		r := &round{poll: p, reminders: p.consumer.Room(), pages: maxPages}
		if head, err = r.run(ctx, key, head); p.failed(err) {
			break
		}
	}
	return false
}

// round checks the earliest reminders of a head, and records the results with one write.
type round struct {
	*poll
	reminders, pages int // how many more it may take
	checks           []check
	emptied          []emptiedPage
}

// check is a due reminder. swap replaces the head's entry that led to it: the reminder itself, or a page.
type check struct {
	reminder proto.Reminder
	swap     *swap
	err      error
}

// emptiedPage is a page to which nothing refers once swap has been applied.
type emptiedPage struct {
	key  proto.Key
	page *storedPage
	swap *swap
}

// run returns the resulting head.
func (r *round) run(ctx context.Context, key proto.Key, head *storedPage) (*storedPage, error) {
	var swaps []*swap
	for _, e := range slices.SortedFunc(slices.Values(head.Value.Entries), byDue) {
		if r.takes(e) {
			s := &swap{remove: []proto.Reminder{e}}
			r.collect(ctx, e, s)
			swaps = append(swaps, s)
		}
	}
	r.checkAll(ctx)

	// The consumer gets its results only when the poll returns, so a slow write must not hold them up for long.
	ctx, cancel := context.WithTimeout(ctx, pollTime)
	defer cancel()
	head, err := r.commit(ctx, key, head, swaps...)
	if err != nil {
		return nil, err
	}
	var deletes sync.WaitGroup
	defer deletes.Wait()
	for _, e := range r.emptied {
		if e.swap.applied {
			deletes.Go(func() { _, _ = r.write(ctx, e.key, e.page, nil) }) // on failure, the page expires
		}
	}
	return r.spill(ctx, r.name, key, head)
}

func (r *round) takes(e proto.Reminder) bool {
	return r.isDue(e) && r.reminders > 0 && (e.Level == 0 || r.pages > 0)
}

// collect adds the due reminders under e to the round, as far as there is room. e is a reminder or the entry of a page.
// If a page is not used up, collect adds an entry for its remainder to s.
func (r *round) collect(ctx context.Context, e proto.Reminder, s *swap) {
	if e.Level == 0 {
		r.reminders--
		r.checks = append(r.checks, check{reminder: e, swap: s})
		return
	}
	r.pages--
	key := r.name.key(e.ID)
	found, err := r.read(ctx, key, record.Latest)
	if r.failed(err) {
		r.pages = 0 // read no more pages in this round, because each could take a full timeout to fail
		e.Due = r.retryTime()
		s.add = append(s.add, e)
		return
	}
	for _, child := range found.Value.Entries {
		switch {
		case child.Due < e.Since: // consumed by an earlier round
		case r.takes(child):
			r.collect(ctx, child, s)
		default:
			e.Due, e.Since = child.Due, child.Due
			s.add = append(s.add, e)
			return
		}
	}
	if found.CAS != store.Absent {
		r.emptied = append(r.emptied, emptiedPage{key, found, s})
	}
}

// checkAll passes the collected reminders to the consumer, and adds those that it keeps to their swaps.
func (r *round) checkAll(ctx context.Context) {
	var checking sync.WaitGroup
	for i := range r.checks {
		c := &r.checks[i]
		checking.Go(func() { c.reminder.Due, c.err = r.consumer.Check(ctx, c.reminder) })
	}
	checking.Wait()
	for _, c := range r.checks {
		if r.failed(c.err) {
			c.reminder.Due = r.retryTime()
		}
		if c.reminder.Due != 0 {
			c.swap.add = append(c.swap.add, c.reminder)
		}
	}
}

// Compact removes the obsolete reminders from all queues of a tenant, whether or not they are due, and reports whether
// there were any. It lists the store, so it is only for a tenant that is short of space. obsolete is called
// concurrently.
func (q *Queues) Compact(
	ctx context.Context, tenant string, obsolete func(Name, proto.Reminder) bool,
) (removed bool, err error) {
	prefix := proto.Key{Tenant: tenant, Kind: proto.KindNotice}
	err = scanner.Each(ctx, q.records.Store, prefix, func(key proto.Key, stored store.Record) error {
		found, ok := q.table.DecodeLive(key, stored.Value)
		if !ok {
			return nil
		}
		listener, _, _ := strings.Cut(key.ID, ".")
		kept := q.filter(ctx, Name{tenant, listener}, found.Entries, obsolete)
		if len(kept) < len(found.Entries) {
			_, err := q.write(ctx, key, &storedPage{Value: found, CAS: stored.CAS}, kept)
			removed = removed || err == nil // otherwise the next pass tries again
		}
		return nil
	})
	return removed, err
}

// filter returns entries without the obsolete reminders and the pages that are gone.
func (q *Queues) filter(
	ctx context.Context, name Name, entries []proto.Reminder, obsolete func(Name, proto.Reminder) bool,
) (kept []proto.Reminder) {
	gone := make([]bool, len(entries))
	var reads errgroup.Group
	reads.SetLimit(pageEntries)
	for i, e := range entries {
		reads.Go(func() error {
			if e.Level == 0 {
				gone[i] = obsolete(name, e)
			} else if found, err := q.read(ctx, name.key(e.ID), record.Latest); err == nil {
				gone[i] = found.CAS == store.Absent
			}
			return nil
		})
	}
	_ = reads.Wait() // always nil
	for i, e := range entries {
		if !gone[i] {
			kept = append(kept, e)
		}
	}
	return kept
}
