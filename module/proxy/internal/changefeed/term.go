package changefeed

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"klatch/internal/purge"
	"klatch/internal/record/corruption"
	"klatch/proto"
	"klatch/store"
)

// errTaken reports that another node holds the feed record.
var errTaken = errors.New("another node reads the change feed")

// maxBatch limits the changes per batch so that all their URLs fit in one purge.
const maxBatch = 32

// beginning is the position before a database's first change.
const beginning = "0"

// term is a period during which this node holds the feed record. It is not safe for concurrent use.
type term struct {
	*Watcher
	key    proto.Key
	record checkpoint
	cas    store.CAS
}

func (t *term) load() error {
	return t.inStore("read", func(ctx context.Context) error {
		found, err := t.opts.Store.Get(ctx, t.key)
		if errors.Is(err, store.ErrNotFound) {
			t.cas = store.Absent
			return nil
		}
		if err == nil {
			t.record, err = decodeCheckpoint(found.Value)
		}
		t.cas = found.CAS
		// Treat a corrupt record as missing, which purges everything.
		if errors.Is(err, store.ErrCorrupt) || errors.Is(err, proto.ErrCorrupt) {
			corruption.Report(t.opts.Store, t.key, found.Value, err)
			t.record, err = checkpoint{}, nil
		}
		return err
	})
}

// write replaces the record with a CAS. It returns errTaken if another node has modified it.
func (t *term) write(next checkpoint) error {
	return t.inStore("write", func(ctx context.Context) error {
		// The write must be durable, or a store failover could roll back the position.
		cas, err := t.opts.Store.Put(ctx, t.key, next.Encode(),
			store.PutOptions{CAS: t.cas, TTL: store.Forever})
		if errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrNotFound) {
			return errTaken
		}
		if err == nil {
			t.record, t.cas = next, cas
		}
		return err
	})
}

// begin determines the starting position, normally the one in the record. If the record has none or the database was
// recreated, earlier changes are unknown, so begin also purges everything.
func (t *term) begin() error {
	now, err := t.feed.describe(t.ctx)
	if err != nil {
		return err
	}
	known := t.known()
	t.record.Created = string(now.Created)
	switch {
	case known.Sequence == "":
		t.record.Sequence = string(now.Sequence)
	case now.replaces(known):
		t.warnRecreated()
		t.record.Sequence = beginning
	default:
		return nil
	}
	return t.opts.Purge(t.ctx, nil)
}

// known returns the database info saved in the record.
func (t *term) known() databaseInfo {
	return databaseInfo{sequence(t.record.Sequence), sequence(t.record.Created)}
}

// startOver purges everything and rewinds to the start of a recreated database. It must run immediately: if the
// database reports no creation time, the recreation becomes undetectable once its change count catches up.
func (t *term) startOver(created sequence) error {
	t.warnRecreated()
	next := t.record
	next.Sequence, next.Created = beginning, string(created)
	if err := t.opts.Purge(t.ctx, nil); err != nil {
		return err
	}
	return t.write(next)
}

func (t *term) warnRecreated() {
	t.opts.Logger.Warn("origin database was recreated; purging all cached pages")
}

// release clears the record's holder so that another node can take over immediately. It is a no-op if one already has.
func (t *term) release() error {
	next := t.record
	next.Holder = proto.Sender{}
	if err := t.write(next); err != nil && !errors.Is(err, errTaken) {
		return err
	}
	return nil
}

// publishAll publishes changes until [term.watch] fails, starting over if the database is recreated.
func (t *term) publishAll() error {
	for {
		err := t.watch()
		if recreated, ok := errors.AsType[recreatedError](err); ok {
			err = t.startOver(recreated.created)
		}
		if err != nil || t.ctx.Err() != nil {
			return err
		}
	}
}

// watch publishes changes until this node loses the record, the database becomes unreachable, or the watcher is closed.
func (t *term) watch() error {
	if err := t.publish(); err != nil { // the previous holder may have left an unpublished batch
		return err
	}
	ctx, cancel := context.WithCancel(t.ctx)
	rows, ended := make(chan row, maxBatch), make(chan error, 1)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer cancel()
	known := t.known()
	reading.Go(func() { ended <- t.feed.read(ctx, known, rows) })

	renew := time.NewTicker(renewEvery)
	defer renew.Stop()
	for {
		var err error
		select {
		case first := <-rows:
			err = t.checkpoint(first, rows)
		case <-renew.C:
			err = t.write(t.record)
		case err = <-ended:
			return err
		case <-t.ctx.Done():
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// checkpoint saves a batch of changes and their event versions in the record, then publishes the events. The
// batch consists of first and any changes already buffered in more.
func (t *term) checkpoint(first row, more <-chan row) error {
	next := t.record
	next.Pending = nil
	for r := first; ; r = <-more {
		next.Last = t.opts.Clock.Next(next.Last)
		next.Pending = append(next.Pending, pendingChange{ID: r.ID, Deleted: r.Deleted, Version: next.Last})
		next.Sequence = string(r.Sequence)
		if len(next.Pending) == maxBatch || len(more) == 0 { // no other goroutine receives from more
			break
		}
	}
	if err := t.write(next); err != nil {
		return err
	}
	return t.publish()
}

// publish purges the URLs of the pending changes and then publishes their events.
func (t *term) publish() error {
	var purged []string
	var events []proto.Notification
	for _, c := range t.record.Pending {
		urls, user, ok := t.opts.Mapping.Of(c.ID)
		if !ok {
			continue
		}
		purged = append(purged, urls...)
		cause := proto.Changed
		if c.Deleted {
			cause = proto.Destroyed
		}
		events = append(events, proto.Event{
			Key:   proto.NewKey(t.opts.Tenant, proto.KindPage, c.ID),
			Cause: cause, Version: c.Version, User: user, URLs: purge.EventURLs(urls),
		})
	}
	if len(events) > 0 {
		slices.Sort(purged)
		if err := t.opts.Purge(t.ctx, slices.Compact(purged)); err != nil {
			return err
		}
		// A node that misses these raises its staleness barrier and resets its subscribers.
		t.opts.Publisher.Confirm(t.ctx, events...)
		t.opts.Stats.Published.Add(uint64(len(events)))
	}
	t.record.Pending = nil // persisted by the next write of the record
	return nil
}
