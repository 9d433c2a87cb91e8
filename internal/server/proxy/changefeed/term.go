package changefeed

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"klatch/internal/record/corruption"
	"klatch/proto"
	"klatch/store"
)

// errTaken says that another node holds the record, and so reads the change feed.
var errTaken = errors.New("another node reads the change feed")

// maxBatch is the maximum number of changes in one batch. It ensures that all their URLs fit into one purge.
const maxBatch = 32

// beginning is the position before the first change of a database.
const beginning = "0"

// term is the time during which this node holds the record of the change feed. Only one goroutine uses a term.
type term struct {
	*Watcher
	key    proto.Key
	record proto.ChangeRecord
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
			t.record, err = proto.DecodeChangeRecord(found.Value)
		}
		t.cas = found.CAS
		if errors.Is(err, store.ErrCorrupt) || errors.Is(err, proto.ErrCorrupt) { // begin as if there were no record: purge everything
			corruption.Report(t.opts.Store, t.key, found.Value, err)
			t.record, err = proto.ChangeRecord{}, nil
		}
		return err
	})
}

// write replaces the record. It fails with errTaken if another node has changed the record since this node last read or wrote it.
func (t *term) write(next proto.ChangeRecord) error {
	return t.inStore("write", func(ctx context.Context) error {
		// The write is durable. Otherwise a fail-over of the store could bring back an old position.
		cas, err := t.opts.Store.Put(ctx, t.key, next.Encode(), store.PutOptions{CAS: t.cas, TTL: store.Forever, Durable: true})
		if errors.Is(err, store.ErrConflict) || errors.Is(err, store.ErrNotFound) {
			return errTaken
		}
		if err == nil {
			t.record, t.cas = next, cas
		}
		return err
	})
}

// begin finds the position from which this node reads the feed. Usually this is the position in the record. If the record has
// no position, or if the database was created again, begin also purges everything, because earlier changes are unknown.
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
		t.warnAnew()
		t.record.Sequence = beginning
	default:
		return nil
	}
	return t.opts.Purge(t.ctx, nil)
}

// known returns how the database described itself when the record was written.
func (t *term) known() about { return about{sequence(t.record.Sequence), sequence(t.record.Created)} }

// startOver purges everything and continues with the first change of a database that was created again. This must happen at once.
// If the database does not say when it was created, a node cannot detect later that it is new: it may have more changes by then.
func (t *term) startOver(created sequence) error {
	t.warnAnew()
	next := t.record
	next.Sequence, next.Created = beginning, string(created)
	if err := t.opts.Purge(t.ctx, nil); err != nil {
		return err
	}
	return t.write(next)
}

func (t *term) warnAnew() {
	t.opts.Logger.Warn("the database behind the proxy was deleted and created again: all cached pages are purged")
}

// release removes this node from the record, so that another node can take over at once. If another node already holds the
// record, release does nothing.
func (t *term) release() error {
	next := t.record
	next.Holder = proto.Sender{}
	if err := t.write(next); err != nil && !errors.Is(err, errTaken) {
		return err
	}
	return nil
}

// tellAll reports changes until [term.watch] ends. If the database was created again, tellAll continues with the new database.
func (t *term) tellAll() error {
	for {
		err := t.watch()
		if anew, ok := errors.AsType[anewError](err); ok {
			err = t.startOver(anew.created)
		}
		if err != nil || t.ctx.Err() != nil {
			return err
		}
	}
}

// watch reports changes until this node loses the record, the database cannot be reached, or the watcher is closed.
func (t *term) watch() error {
	if err := t.publish(); err != nil { // the previous holder may have saved changes without publishing them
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
			err = t.takeOn(first, rows)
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

// takeOn saves a batch of changes in the record, with the versions of their events. Then it publishes the events. The batch has
// the change in first, and further changes if they already wait in the channel more.
func (t *term) takeOn(first row, more <-chan row) error {
	next := t.record
	next.Pending = nil
	for r, ok := first, true; ok; {
		next.Last = t.opts.Clock.Next(next.Last)
		next.Pending = append(next.Pending, proto.OriginChange{ID: r.ID, Deleted: r.Deleted, Version: next.Last})
		next.Sequence = string(r.Sequence)
		ok = false
		if len(next.Pending) < maxBatch {
			select {
			case r = <-more:
				ok = true
			default:
			}
		}
	}
	if err := t.write(next); err != nil {
		return err
	}
	return t.publish()
}

// publish purges the URLs of the saved changes and then publishes their events.
func (t *term) publish() error {
	var purged []string
	var news []proto.Notification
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
		news = append(news, proto.Event{
			Key: proto.NewKey(t.opts.Tenant, proto.KindOrigin, c.ID), Cause: cause, Version: c.Version, User: user, URLs: named(urls),
		})
	}
	if len(news) > 0 {
		slices.Sort(purged)
		if err := t.opts.Purge(t.ctx, slices.Compact(purged)); err != nil {
			return err
		}
		t.opts.Publisher.Confirm(t.ctx, news...) // a node that misses these events raises its fence and resets its followers
		t.opts.Stats.Told.Add(uint64(len(news)))
	}
	t.record.Pending = nil // the next write of the record removes these changes from the store too
	return nil
}
