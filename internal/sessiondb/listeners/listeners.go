// Package listeners delivers the sessions that have ended to the applications' listeners, at least once. See
// rules/listener.go for how a session gets into their queues. Its claimTimeout says when a claim that was not
// acknowledged is delivered again.
package listeners

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/sessiondb/reminder"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/table"
	"klatch/internal/storage/monitor"
	"klatch/proto"
	"klatch/store"
)

const (
	// One call of Claim returns at most maxClaims sessions, and stops once they have maxClaimBytes.
	maxClaims     = 32
	maxClaimBytes = 4 << 20
	// The limits of ClaimOptions.
	maxNamed     = 1000
	maxHeadStart = 10 * time.Minute
	// copies is the number of copies of a session in memory during a claim: as read, decoded, and encoded again.
	copies = 3
)

var listenerPattern = regexp.MustCompile(`^[\w-]{1,64}$`)

// Listeners are the listeners of one tenant. They are passed by value, and are safe for concurrent use.
type Listeners struct{ table.Scope }

// Of returns the listeners of a scope's tenant.
func Of(scope table.Scope) Listeners { return Listeners{scope} }

// Claim is an ended session that is reserved for one consumer.
type Claim struct {
	Receipt string       // for [Listeners.Acknowledge]
	Last    *table.Entry // the last revision
}

// ClaimOptions configure [Listeners.Claim].
type ClaimOptions struct {
	// Sessions, unless nil, are the IDs of the only sessions to claim, if they have ended. At most 1,000.
	Sessions []string
	// Gone, if set, is called for each of Sessions that is missing, or has ended and is not available to the caller.
	// The calls are not concurrent.
	Gone func(id string)
	// HeadStart leaves a session alone for this long after its end, so that a consumer that has it in memory can name
	// it in Sessions first. At most 10 minutes.
	HeadStart time.Duration
	// Memory is extended to cover the claims and their encoding. The caller must release it. Default: no limit.
	Memory *budget.Reservation
}

// Claim returns some of a listener's ended sessions, and hides them from other calls for a minute. They are then
// returned again, unless they were acknowledged. more is false if nothing else is due. While some shards of the store
// fail, Claim returns the sessions that it can reach.
func (l Listeners) Claim(
	ctx context.Context, listener string, opts ClaimOptions,
) (claims []Claim, more bool, err error) {
	if err := cmp.Or(CheckName(listener), opts.check()); err != nil {
		return nil, false, err
	}
	opts.Memory = cmp.Or(opts.Memory, &budget.Reservation{})
	ctx = monitor.WithLane(ctx, monitor.BackgroundLane) // a backlog must not shed the visitors' requests
	c := &consumer{listeners: l, listener: listener, opts: opts}
	if opts.Sessions != nil {
		more, err = c.claimNamed(ctx)
	} else {
		more, err = l.Sessions.Reminders.Poll(ctx, reminder.Name{Tenant: l.Tenant, Listener: listener}, c)
	}
	if len(c.claims) > 0 {
		return c.claims, more || c.full, nil // the sessions that caused err stay queued for the next call
	}
	if c.full && err == nil && c.taken == 0 {
		err = budget.ErrExhausted
	}
	return nil, more || c.full, err
}

func (o ClaimOptions) check() error {
	if o.HeadStart < 0 || o.HeadStart > maxHeadStart {
		return fmt.Errorf("%w: a head start can be at most %s", rules.ErrInvalid, maxHeadStart)
	}
	if len(o.Sessions) > maxNamed {
		return fmt.Errorf("%w: %d sessions, at most %d are allowed", rules.ErrInvalid, len(o.Sessions), maxNamed)
	}
	for i, id := range o.Sessions {
		if !rules.ValidID(id) {
			return fmt.Errorf("%w: element %d of the sessions is not a session ID", rules.ErrInvalid, i)
		}
	}
	return nil
}

// Acknowledge removes a claimed session from its listener. It does nothing if the session has since been acknowledged
// or claimed again.
func (l Listeners) Acknowledge(ctx context.Context, listener, receipt string) error {
	if err := CheckName(listener); err != nil {
		return err
	}
	id, claimed, _ := strings.Cut(receipt, ".")
	if version, err := proto.ParseVersion(claimed); err != nil || version == 0 || !rules.ValidID(id) {
		return fmt.Errorf("%w: %.80q is not the receipt of a claim", rules.ErrInvalid, receipt)
	}
	ctx = monitor.WithLane(ctx, monitor.ReleaseLane)
	barrier := store.NewBarrier(l.Records.Store)
	return l.inspect(ctx, id, record.Latest, func(entry *table.Entry) error {
		r := l.Sessions.Rules()
		if !r.Awaits(entry.Value, listener) || entry.Value.Receipt() != receipt {
			return record.AwaitDurable(ctx, barrier) // an earlier attempt may have done the work
		}
		return l.release(ctx, r.Acknowledge(table.ForRules(entry)))
	})
}

// release commits a plan that shrinks a tombstone. In a full store, it deletes the tombstone instead.
func (l Listeners) release(ctx context.Context, p rules.Plan) error {
	_, err := l.Sessions.Commit(ctx, record.Latest, p, false)
	if w := p.Sessions[0]; errors.Is(err, store.ErrNoSpace) {
		err = l.Sessions.Handle.Delete(ctx, w.Key, table.EntryOf(w.Base).CAS, nil)
	}
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// inspect calls use with the record of a session, and again after store.ErrConflict. The Value is nil if the record is
// missing or corrupt. The size is not known before the read, so inspect reserves memory for the largest session.
func (l Listeners) inspect(ctx context.Context, id string, level record.Level, use func(*table.Entry) error) error {
	return record.Retry(ctx, func(record.Level) error { // tombstones are not cached, so any level reads the latest
		held := budget.Reservation{Account: l.Tenant + "/listeners"}
		defer held.Release()
		if err := l.Records.ReserveBytes(ctx, &held, copies*l.Settings.MaxBytes); err != nil {
			return err
		}
		entry, err := l.Sessions.Fetch(ctx, l.Key(id), l.Sessions.Want(level))
		switch {
		case errors.Is(err, rules.ErrNotFound), errors.Is(err, rules.ErrCorrupt):
			return use(&table.Entry{})
		case err != nil:
			return err
		case entry.Value.Superseded:
			return record.ErrStale
		case copies*entry.Value.Size() <= budget.Small:
			held.Release()
		}
		return use(entry)
	})
}

// consumer collects the results of one call of Claim. It is safe for concurrent use.
type consumer struct {
	listeners Listeners
	listener  string
	opts      ClaimOptions

	mu           sync.Mutex // guards the fields below, and opts.Memory
	claims       []Claim
	taken, bytes int  // the number and size of the claims, including those in flight or failed
	full         bool // a session was left for lack of room
}

// Room implements reminder.Consumer.
func (c *consumer) Room() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.full {
		return 0
	}
	return maxClaims - c.taken
}

// Check implements reminder.Consumer.
func (c *consumer) Check(ctx context.Context, r proto.Reminder) (due proto.Version, err error) {
	err = c.listeners.inspect(ctx, r.ID, record.Latest, func(entry *table.Entry) (err error) {
		if entry, err = c.tryClaim(ctx, entry); err == nil {
			due = c.listeners.Sessions.Rules().NextCheck(c.listener, r, entry.Value, c.opts.HeadStart)
		}
		return err
	})
	return due, err
}

// claimNamed claims those of opts.Sessions that have ended. Their reminders stay, in case they are not acknowledged.
func (c *consumer) claimNamed(ctx context.Context) (more bool, err error) {
	var reads errgroup.Group
	reads.SetLimit(maxClaims)
	for _, id := range c.opts.Sessions {
		if c.Room() == 0 || ctx.Err() != nil {
			return true, reads.Wait()
		}
		reads.Go(func() error {
			err := c.listeners.inspect(ctx, id, record.Session, func(entry *table.Entry) error {
				c.reportIfGone(id, entry.Value)
				_, err := c.tryClaim(ctx, entry)
				return err
			})
			if errors.Is(err, store.ErrPartial) {
				return nil
			}
			return err
		})
	}
	return false, reads.Wait()
}

// reportIfGone calls opts.Gone if a session and its grace period are over, and there is nothing to claim.
func (c *consumer) reportIfGone(id string, found *rules.Revision) {
	r := c.listeners.Sessions.Rules()
	over := found == nil || !found.IsLive() && found.Expired(r.Earliest)
	if c.opts.Gone != nil && over && !r.MayClaim(found, c.listener, c.opts.HeadStart) {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.opts.Gone(id)
	}
}

// tryClaim claims a session if it can be claimed and there is room for it. It returns the resulting record.
func (c *consumer) tryClaim(ctx context.Context, entry *table.Entry) (*table.Entry, error) {
	sessions := c.listeners.Sessions
	r := sessions.Rules()
	found := entry.Value
	if !r.MayClaim(found, c.listener, c.opts.HeadStart) || !c.take(found) {
		return entry, nil
	}
	claimed, err := sessions.Commit(ctx, record.Latest, r.Claim(table.ForRules(entry)), false)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claims = append(c.claims, Claim{claimed.Value.Receipt(), lastState(claimed.Value)})
	return claimed, nil
}

// take makes room for a claim, and reports whether it could.
func (c *consumer) take(ended *rules.Revision) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	bytes := c.bytes + ended.Size()
	memory := int64(copies * bytes)
	if c.taken == 0 {
		// Cap the first reservation, or a session that is large for the budget could never be claimed.
		memory = min(memory, c.opts.Memory.Budget.Limit()/2)
	}
	if c.taken == maxClaims || c.bytes >= maxClaimBytes || !c.opts.Memory.Grow(int(memory)) {
		c.full = true
		return false
	}
	c.taken++
	c.bytes = bytes
	return true
}

// CheckName returns ErrInvalid unless a listener may have the name.
func CheckName(name string) error {
	if !listenerPattern.MatchString(name) {
		return fmt.Errorf("%w: listener %.80q: use 1 to 64 letters, digits, - and _", rules.ErrInvalid, name)
	}
	return nil
}

// lastState returns the session that a tombstone with a notice has kept.
func lastState(r *rules.Revision) *table.Entry {
	last := r.Clone()
	last.User = r.Notice.User
	last.End = nil
	last.Notice = nil
	return &table.Entry{Value: rules.NewRevision(rules.SessionKey(r.Key.Tenant, r.Notice.Session), last)}
}
