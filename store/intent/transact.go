package intent

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/clock"
	"klatch/proto"
	"klatch/store"
	"klatch/store/internal/driver"
)

const (
	// undecidedTTL is how long a transaction may stay undecided. After that its commit record expires, and it can only
	// be rolled back.
	undecidedTTL = 10 * time.Minute
	// cleanupTime limits the time spent resolving intents once a transaction is decided.
	cleanupTime = 5 * time.Second
	// maxChanges limits the transaction size, so that it finishes before other writers time out.
	maxChanges = 1024
	// maxCommitKeys is how many random keys a transaction tries in order to find an available shard.
	maxCommitKeys = 100
	// maxBackground limits the bytes that transactions hold after they have returned. Each change counts with its
	// values and changeOverhead, which stands for its goroutines.
	maxBackground  = 8 << 20
	changeOverhead = 16 << 10
	// settleDelay is how long the intents of a login stay. Meanwhile, each read of its records also reads the commit
	// record, so only transactions of up to maxDelayedSize bytes wait. Together they hold at most maxBackground.
	settleDelay    = 250 * time.Millisecond
	maxDelayedSize = 256 << 10
)

// errInterrupted means that the attempt collided with another transaction or lost its commit record, and was rolled
// back.
var errInterrupted = errors.New("interrupted by another transaction")

// Transact implements store.Store. A transaction is always durable.
func (s *Store) Transact(ctx context.Context, changes []store.Change) ([]store.CAS, error) {
	if err := store.CheckTransaction(changes); err != nil {
		return nil, err
	}
	if len(changes) > maxChanges {
		return nil, fmt.Errorf("%w: a transaction of %d records, this store allows %d",
			store.ErrTooLarge, len(changes), maxChanges)
	}
	if len(changes) == 0 {
		return nil, nil
	}
	return s.newTransaction(changes).run(ctx)
}

func (s *Store) newTransaction(changes []store.Change) *transaction {
	t := &transaction{Store: s, changes: slices.Clone(changes), order: make([]int, len(changes))}
	for i := range changes {
		t.order[i] = i
		t.changes[i].Value = slices.Clone(changes[i].Value) // a write may outlive the call
	}
	slices.SortFunc(t.order, func(a, b int) int { return cmp.Compare(changes[a].Key.Wire(), changes[b].Key.Wire()) })
	return t
}

// run retries the transaction until it completes without interruption or ctx is done.
func (t *transaction) run(ctx context.Context) ([]store.CAS, error) {
	for {
		written, err := t.try(ctx)
		if !errors.Is(err, errInterrupted) {
			return written, err
		}
		if err := clock.Sleep(ctx, pause); err != nil {
			return nil, fmt.Errorf("transact: %w: %w", store.ErrUnavailable, err)
		}
		t.ordered = min(4*max(t.ordered, 1), len(t.changes))
	}
}

// transaction is one call of Transact or GetMany.
type transaction struct {
	*Store
	changes []store.Change
	order   []int // indexes into changes, sorted by key
	views   []view
	commit  *commit
	// ordered is how many intents the attempt writes one by one, in key order, so that it can wait for them without
	// risking deadlock. It writes the others concurrently and aborts on contention. ordered grows with each attempt,
	// but not at once: each write waits for a disk, so a large transaction would exceed lockTimeout.
	ordered int
}

// try makes one attempt. After errInterrupted, nothing has changed.
func (t *transaction) try(ctx context.Context) ([]store.CAS, error) {
	if t.needsNoLocks() {
		return make([]store.CAS, len(t.changes)), t.checkTwice(ctx)
	}
	if err := t.prepare(ctx); err != nil {
		return nil, err
	}
	err := t.holdAll(ctx)
	if err == nil {
		err = t.decide(ctx)
	}
	switch {
	case err == nil:
		return t.complete(), nil
	case errors.Is(err, store.ErrAmbiguous):
		t.cleanUpLater(t.commit.key)
	default: // only the coordinator commits, so it can roll back even if the commit record is unavailable
		withCleanupTime(func(ctx context.Context) {
			t.deleteCommit(ctx)
			_ = t.settleAll(ctx, t.commit) // an intent without a commit record locks nothing
		})
	}
	return nil, err
}

// prepare writes the commit record while it checks the conditions.
func (t *transaction) prepare(ctx context.Context) error {
	begun := make(chan error, 1)
	go func() { begun <- t.begin(ctx) }()
	checkErr := t.check(ctx, t.wait) // waiting is cheaper than writing intents and rolling them back
	beginErr := <-begun
	if checkErr != nil && beginErr == nil {
		t.finish(t.deleteCommit)
	}
	return cmp.Or(checkErr, beginErr)
}

// finish runs the last step of a transaction: in the background, unless that would exceed maxBackground.
func (t *transaction) finish(step func(context.Context)) {
	size := t.size()
	started := t.background.TryAcquire(size) && t.running.Go(func() {
		defer t.background.Release(size)
		withCleanupTime(step)
	})
	if !started {
		withCleanupTime(step)
	}
}

// size returns the bytes that the transaction holds after it has returned.
func (t *transaction) size() (size int64) {
	for i, c := range t.changes {
		size += int64(changeOverhead + len(c.Value) + len(t.views[i].Value))
	}
	return size
}

// withCleanupTime runs a step that must not end with the caller's context.
func withCleanupTime(step func(context.Context)) {
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTime)
	defer cancel()
	step(ctx)
}

// concurrently calls do with each index below n, and returns the first error. It limits the calls in flight, which
// would otherwise overflow the request queue of the base store.
func concurrently(n int, do func(i int) error) error {
	var calls errgroup.Group
	calls.SetLimit(maxChanges)
	for i := range n {
		calls.Go(func() error { return do(i) })
	}
	return calls.Wait()
}

// needsNoLocks reports whether the transaction consists solely of checks for an exact CAS, and at most one for absence.
// Two records that are absent whenever they are read may never have been absent together.
func (t *transaction) needsNoLocks() bool {
	absent := 0
	for _, c := range t.changes {
		if c.Verb != store.Check || c.CAS == store.Any {
			return false
		}
		if c.CAS == store.Absent {
			absent++
		}
	}
	return absent <= 1
}

// checkTwice checks the conditions without locks. If two reads find the same revisions, those were current all the time
// in between, which is when it reads the record that must be absent.
func (t *transaction) checkTwice(ctx context.Context) error {
	err := t.check(ctx, t.inspect)
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(t.changes, func(c store.Change) bool { return c.CAS == store.Absent }); i >= 0 {
		t.views[i], err = t.inspect(ctx, t.changes[i].Key)
		if err := t.checked(i, err); err != nil {
			return err
		}
	}
	return t.check(ctx, t.inspect)
}

// check reads the records and checks the conditions. The first attempt skips those that must be absent, because the
// writes of their intents check that too.
func (t *transaction) check(ctx context.Context, read func(context.Context, proto.Key) (view, error)) error {
	t.views = make([]view, len(t.changes))
	return concurrently(len(t.changes), func(i int) (err error) {
		if t.ordered == 0 && t.changes[i].CAS == store.Absent {
			t.views[i] = missing()
			return nil
		}
		t.views[i], err = read(ctx, t.changes[i].Key)
		return t.checked(i, err)
	})
}

// checked returns err, or a conflict if record i fails its precondition.
func (t *transaction) checked(i int, err error) error {
	if err == nil && driver.Check(t.changes[i].CAS, t.views[i].CAS) != nil {
		err = store.ErrConflict
	}
	if err != nil {
		return fmt.Errorf("transact: %s: %w", t.changes[i].Key, err)
	}
	return nil
}

// begin writes the undecided commit record, on any shard that accepts it.
func (t *transaction) begin(ctx context.Context) (err error) {
	t.commit = &commit{}
	for _, c := range t.changes {
		t.commit.Changes = append(t.commit.Changes, proto.CommitChange{Key: c.Key})
	}
	opts := store.PutOptions{CAS: store.Absent, TTL: undecidedTTL}
	encoded := t.commit.Encode()
	for range maxCommitKeys {
		t.commit.key = proto.NewKey(t.changes[0].Key.Tenant, proto.KindCommit, rand.Text())
		t.commit.cas, err = t.base.Put(ctx, t.commit.key, encoded, opts)
		if !errors.Is(err, store.ErrPartial) {
			break
		}
	}
	if errors.Is(err, store.ErrAmbiguous) {
		return errInterrupted // no intent refers to this commit record yet
	}
	return err
}

// holdAll locks all records.
func (t *transaction) holdAll(ctx context.Context) error {
	for _, i := range t.order[:t.ordered] {
		if err := t.hold(ctx, i, true); err != nil {
			return err
		}
	}
	rest := t.order[t.ordered:]
	return concurrently(len(rest), func(n int) error { return t.hold(ctx, rest[n], false) })
}

// hold locks a record by replacing it with an intent. Each intent is sent only once. One that arrives late has no
// effect, because its commit record is gone by then.
func (t *transaction) hold(ctx context.Context, i int, blocking bool) error {
	v, key := &t.views[i], t.changes[i].Key
	read := t.inspectForWrite
	if blocking {
		read = t.wait
	}
	for stale := t.ordered > 0; ; stale = true { // the view may predate a wait
		if stale {
			var err error
			*v, err = read(ctx, key)
			if err := t.checked(i, err); err != nil {
				return err
			}
			if v.locked() {
				return errInterrupted
			}
		}
		intent := proto.Intent{
			Commit: t.commit.key, Exists: v.exists(), CAS: uint64(v.CAS), Expires: v.expires, Value: v.Value,
		}
		opts := store.PutOptions{CAS: v.stored, TTL: t.intentTTL(i)}
		stored, err := t.base.Put(ctx, key, intent.Encode(), opts)
		switch {
		case err == nil:
			v.stored = stored
			return nil
		case errors.Is(err, store.ErrAmbiguous):
			now, err := t.load(ctx, key)
			if err != nil || now.held != t.commit.key {
				return errInterrupted
			}
			v.stored = now.stored
			return nil
		case !changed(err):
			return err
		}
	}
}

// intentTTL returns a TTL that outlasts the undecided transaction as well as the old and the new record.
func (t *transaction) intentTTL(i int) time.Duration {
	old, c := t.views[i], t.changes[i]
	forever := old.exists() && old.expires.IsZero() || c.Verb == store.Put && c.TTL == store.Forever
	if forever {
		return store.Forever
	}
	return max(t.now().Until(old.expires), c.TTL, 0) + 2*undecidedTTL
}

// decide marks the commit record as done. After ErrAmbiguous, the transaction may have committed or may still commit.
func (t *transaction) decide(ctx context.Context) error {
	done := t.done()
	encoded, opts := done.Encode(), store.PutOptions{CAS: t.commit.cas, TTL: t.commitTTL()}
	var lost error
	for {
		cas, err := t.base.Put(ctx, t.commit.key, encoded, opts)
		switch {
		case err == nil:
			t.commit = &commit{Commit: done, key: t.commit.key, cas: cas}
			return nil
		case lost != nil:
		case errors.Is(err, store.ErrAmbiguous):
			lost = fmt.Errorf("transact: %w", err)
		case changed(err):
			return errInterrupted // another writer has rolled the transaction back
		case errors.Is(err, store.ErrPartial):
			return errInterrupted // the next attempt uses another shard
		default:
			return err
		}
		now, err := t.find(ctx, t.commit.key)
		switch {
		case err == nil && now.Done:
			t.commit = now
			return nil
		case errors.Is(err, store.ErrNotFound), clock.Sleep(ctx, pause) != nil:
			return lost
		}
	}
}

// done returns the final commit record, including all changes.
func (t *transaction) done() proto.Commit {
	done := proto.Commit{Done: true}
	for _, c := range t.changes {
		change := proto.CommitChange{Key: c.Key, Verb: uint8(c.Verb), Value: c.Value}
		if c.TTL > 0 {
			change.Expires = t.now().Latest.Add(c.TTL)
		}
		done.Changes = append(done.Changes, change)
	}
	return done
}

// commitTTL returns a TTL that outlasts all intents.
func (t *transaction) commitTTL() time.Duration {
	longest := time.Duration(0)
	for i := range t.changes {
		ttl := t.intentTTL(i)
		if ttl == store.Forever {
			return ttl
		}
		longest = max(longest, ttl)
	}
	return longest + undecidedTTL
}

// complete returns the CAS values of a committed transaction, and sees to it that its intents are replaced with the new
// records.
func (t *transaction) complete() []store.CAS {
	written := make([]store.CAS, len(t.changes))
	for i, c := range t.commit.Changes {
		if t.changes[i].Verb == store.Put {
			written[i] = t.views[i].after(c).CAS
		}
	}
	if !t.settleLater() {
		t.finish(t.beginSettling())
	}
	return written
}

// settleLater replaces the intents of a transaction with a session, such as a login, after settleDelay. It reports
// false if that does not apply.
//
// A save often follows a login at once. While the durable write that replaces an intent is in flight, the base accepts
// no other, so the save would wait for it. Until then, the save can replace the intent itself.
func (t *transaction) settleLater() bool {
	isSession := func(c store.Change) bool { return c.Key.Kind == proto.KindSession }
	size := t.size()
	if size > maxDelayedSize || !slices.ContainsFunc(t.changes, isSession) || !t.delayed.TryAcquire(size) {
		return false
	}
	return t.running.Go(func() {
		defer t.delayed.Release(size)
		_ = clock.Sleep(t.open, settleDelay) // Close ends the delay, and waits for the rest
		withCleanupTime(t.beginSettling())
	})
}

// beginSettling makes this Store's writers wait for the replacement of the intents, and returns the step that performs
// it. If that fails for a record, cleanUp finishes the job.
func (t *transaction) beginSettling() func(context.Context) {
	pending := make([]*settlement, len(t.changes))
	for i, c := range t.commit.Changes {
		pending[i] = t.settlements.begin(c.Key, t.views[i].after(c).CAS)
	}
	return func(ctx context.Context) {
		err := concurrently(len(pending), func(i int) (err error) {
			defer close(pending[i].done)
			pending[i].stored, err = t.settle(ctx, pending[i].key, t.views[i].after(t.commit.Changes[i]))
			return err
		})
		if err != nil {
			t.cleanUpLater(t.commit.key)
			return
		}
		t.deleteCommit(ctx)
	}
}
