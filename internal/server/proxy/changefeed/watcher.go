package changefeed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"klatch/internal/cache/purge"
	"klatch/internal/sys/clock"
	"klatch/internal/sys/task"
	"klatch/proto"
	"klatch/store"
)

const (
	// checkEvery is how often a node checks whether another node reads the feed.
	checkEvery = time.Second
	// renewEvery is how often the node that reads the feed renews the record. If the record is not renewed for lapseAfter,
	// another node takes over.
	renewEvery = time.Second
	lapseAfter = 5 * time.Second
	// storeTimeout is the time limit for one operation on the store.
	storeTimeout = 2 * time.Second
)

// Publisher sends events to the followers on all nodes.
type Publisher interface {
	// Confirm sends the items to all live nodes. It waits, for a limited time, until these nodes have confirmed. It returns the
	// names of the nodes that have not confirmed in time.
	Confirm(ctx context.Context, items ...proto.Notification) (unconfirmed []string)
}

// Options configure a [Watcher]. All but Client, Logger and Now are required.
type Options struct {
	Database *url.URL // the database whose changes are reported
	Mapping  *purge.Mapping
	Store    store.Store
	Tenant   string
	Self     proto.Sender // this node
	// Gone reports whether a node has certainly stopped. If so, this node takes over the record at once. Otherwise it waits until
	// the record was not renewed for lapseAfter.
	Gone func(proto.Sender) bool
	// Purge removes the URLs from the caches of all nodes. If urls is empty, it removes everything. It returns when the nodes
	// know of the purge.
	Purge     func(ctx context.Context, urls []string) error
	Publisher Publisher
	Clock     *proto.Clock // makes the versions of the events
	Stats     *Stats

	Client *http.Client     // default: a new client
	Logger *zap.Logger      // default: nothing is logged
	Now    func() time.Time // default time.Now
}

// Watcher reports the changes of the database while this node holds the record of the change feed. While another node holds the
// record, the watcher waits to take over.
type Watcher struct {
	opts Options
	feed feed

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	tasks  task.Group

	// Only the goroutine of run uses these.
	seen    clock.Observed[store.CAS] // measures for how long the record was not renewed
	failing bool                      // whether the last attempt failed, so that a problem is logged only once
}

// Start starts a watcher in the background. It does not wait for the store or the database. Stop the watcher with Close.
func Start(opts Options) (*Watcher, error) {
	if opts.Database == nil || opts.Mapping == nil || opts.Store == nil || opts.Tenant == "" || opts.Self.Incarnation == 0 ||
		opts.Gone == nil || opts.Purge == nil || opts.Publisher == nil || opts.Clock == nil || opts.Stats == nil {
		return nil, errors.New("changefeed: Database, Mapping, Store, Tenant, Self, Gone, Purge, Publisher, Clock and Stats are required")
	}
	opts.Client = cmp.Or(opts.Client, &http.Client{Transport: &http.Transport{}})
	opts.Logger = cmp.Or(opts.Logger, zap.NewNop())
	if opts.Now == nil {
		opts.Now = time.Now
	}
	w := &Watcher{opts: opts, feed: feed{opts.Client, opts.Database, opts.Now}}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.tasks.Go(w.run)
	return w, nil
}

// Stats count the work of all watchers of a node.
type Stats struct {
	Watching atomic.Int64  // feeds that this node reads
	Told     atomic.Uint64 // changes that this node has reported since its start
}

// Close stops the watcher and releases the record, so that another node can take over at once.
func (w *Watcher) Close() {
	w.cancel()
	w.tasks.Close()
	w.opts.Client.CloseIdleConnections()
}

func (w *Watcher) run() {
	for w.ctx.Err() == nil {
		err := w.watchIfFree()
		w.report(err)
		_ = clock.Sleep(w.ctx, checkEvery) // the loop checks whether w.ctx has ended
	}
}

// watchIfFree takes the record if no other node holds it, and reports changes while it holds the record.
func (w *Watcher) watchIfFree() error {
	t, err := w.take()
	if err != nil || t == nil {
		return err
	}
	w.opts.Stats.Watching.Add(1)
	defer w.opts.Stats.Watching.Add(-1)
	w.opts.Logger.Info("this node reads the change feed of the origin", zap.Uint64("term", t.record.Term), zap.String("since", t.record.Sequence))
	err = t.tellAll()
	if errors.Is(err, errTaken) {
		w.opts.Logger.Info("another node reads the change feed of the origin")
		return nil
	}
	if released := t.release(); err == nil || w.ctx.Err() != nil {
		return released
	}
	return err
}

// report logs a problem once, not at each attempt. It also logs when the problem is solved.
func (w *Watcher) report(err error) {
	failing := err != nil && w.ctx.Err() == nil
	switch {
	case failing && !w.failing:
		w.opts.Logger.Warn("cannot read the change feed of the origin; another node tries, then this one again", zap.Error(err))
	case !failing && w.failing:
		w.opts.Logger.Info("the change feed of the origin can be read again")
	}
	w.failing = failing
}

// take makes this node the holder of the record. If another node holds the record, take returns nil.
func (w *Watcher) take() (*term, error) {
	t := &term{Watcher: w, key: proto.ChangeKey(w.opts.Tenant, w.name())}
	if err := t.load(); err != nil {
		return nil, err
	}
	holder := t.record.Holder
	if holder.Incarnation != 0 && holder != w.opts.Self && !w.opts.Gone(holder) && w.seen.Age(t.cas, w.opts.Now()) <= lapseAfter {
		return nil, nil
	}
	if err := t.begin(); err != nil {
		return nil, err
	}
	next := t.record
	next.Holder = w.opts.Self
	next.Term++
	err := t.write(next)
	if errors.Is(err, errTaken) {
		return nil, nil
	}
	return t, err
}

// name returns the URL of the database without credentials. The key of the record contains this name. So nodes use the same
// record even if they log in as different users.
func (w *Watcher) name() string {
	plain := *w.opts.Database
	plain.User = nil
	return plain.String()
}

func (w *Watcher) inStore(what string, do func(ctx context.Context) error) error {
	// Do not use w.ctx here. The last write, which releases the record, happens after w.ctx has ended.
	ctx, cancel := context.WithTimeout(context.Background(), storeTimeout)
	defer cancel()
	if err := do(ctx); err != nil {
		return fmt.Errorf("%s the record of the change feed: %w", what, err)
	}
	return nil
}
