package sessiondb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"klatch/proto"
	"klatch/store"
)

// A listener is a queue in the store, from which an application receives its ended sessions. Its entries are notices,
// whose IDs sort by the time at which they are due:
//
//   - LISTENER/DUE.SESSION.ended holds a session's last revision. The transaction that ends the session writes it.
//   - LISTENER/DUE.SESSION.check is a reminder to read the session, which ends it if it has expired. It stands in for
//     the expiry timer of a node that has failed. Using a session does not move its reminder; the check does.
//
// Consumers drive all work, and read only the notices that are due.
const (
	endedSuffix = ".ended"
	checkSuffix = ".check"
	dueDigits   = 14 // Unix milliseconds

	// noticeRetention is how long the store keeps a due notice, and an expired session that has a listener.
	noticeRetention = 24 * time.Hour
	// claimTimeout is how long a consumer has to acknowledge a claim.
	claimTimeout = time.Minute

	// One call of Claim handles at most maxRounds batches of notices.
	maxRounds      = 4
	maxNotices     = 32
	maxNoticeBytes = 4 << 20
)

var (
	listenerPattern = regexp.MustCompile(`^[\w-]{1,64}$`)
	receiptPattern  = regexp.MustCompile(`^\d{14}\.[\w-]{1,64}$`)

	errBatchComplete = errors.New("the batch is complete")
)

// Listeners are the listeners of one tenant. It is a small handle that is passed by value, and safe for concurrent use.
type Listeners struct {
	tenant   string
	store    store.Store
	sessions *sessionTable
}

// Claim is an ended session that is reserved for one consumer.
type Claim struct {
	Receipt string   // for [Listeners.Acknowledge]
	Session *Session // the last revision
}

// notice is a decoded entry of a listener.
type notice struct {
	store.Record
	key     proto.Key
	session string         // the ID
	last    *proto.Session // nil in a reminder
}

// Listener returns the name of the queue that receives the session when it ends, or "" if there is none.
func (s *Session) Listener() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.timeouts.listener, s.record.Listener)
}

// SetListener names the queue that receives the session when it ends. Like a timeout, it is saved by the next commit.
func (s *Session) SetListener(name string) error {
	if err := checkListener(name); err != nil {
		return err
	}
	s.modify(func() { s.timeouts.listener = name })
	return nil
}

// Claim returns some of a listener's ended sessions, and hides them from other calls for a minute. They are then
// returned again, unless they were acknowledged. more is false if nothing else is due.
//
// It returns errors.ErrUnsupported if the store cannot list its records.
func (l Listeners) Claim(ctx context.Context, listener string) (claims []Claim, more bool, err error) {
	if err := checkListener(listener); err != nil {
		return nil, false, err
	}
	for range maxRounds {
		due, err := l.dueNotices(ctx, listener)
		if err != nil || len(due) == 0 {
			return nil, false, err
		}
		receipts := make([]string, len(due))
		errs := make([]error, len(due))
		var handling sync.WaitGroup
		for i, n := range due {
			handling.Go(func() {
				if n.last == nil {
					errs[i] = l.checkReminder(ctx, listener, n)
				} else {
					receipts[i], errs[i] = l.claimNotice(ctx, n)
				}
			})
		}
		handling.Wait()
		for i, n := range due {
			switch {
			case errors.Is(errs[i], store.ErrConflict): // another consumer was first
			case errs[i] != nil:
				err = errs[i]
			case n.last != nil:
				last := &storedRevision{Value: newRevision(sessionKey(l.tenant, n.session), n.last)}
				claims = append(claims, Claim{receipts[i], view(last)})
			}
		}
		if len(claims) > 0 {
			break // the notices that failed are still queued
		}
		if err != nil {
			return nil, false, err
		}
	}
	return claims, true, nil
}

// Acknowledge removes a claimed session from its listener. It does nothing if the session has since been acknowledged
// or claimed again.
func (l Listeners) Acknowledge(ctx context.Context, listener, receipt string) error {
	if err := checkListener(listener); err != nil {
		return err
	}
	if !receiptPattern.MatchString(receipt) {
		return fmt.Errorf("%w: %.80q is not the receipt of a claim", ErrInvalid, receipt)
	}
	err := l.store.Delete(ctx, noticeKey(l.tenant, listener, receipt+endedSuffix), store.Any)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	return err
}

// dueNotices returns a batch of the oldest due notices. It skips corrupt ones, which expire by themselves.
func (l Listeners) dueNotices(ctx context.Context, listener string) (due []notice, err error) {
	queue := store.Range{Prefix: noticeKey(l.tenant, listener, ""), Expect: maxNotices}
	end := noticeKey(l.tenant, listener, noticeName(l.sessions.records.Now().Add(time.Millisecond), ""))
	bytes := 0
	err = store.ListRange(ctx, l.store, queue, func(key proto.Key, stored store.Record) error {
		if key.ID >= end.ID {
			return errBatchComplete
		}
		if n, ok := decodeNotice(key, stored); ok {
			due = append(due, n)
			bytes += len(n.Value)
		}
		if len(due) == maxNotices || bytes >= maxNoticeBytes {
			return errBatchComplete
		}
		return nil
	})
	if errors.Is(err, errBatchComplete) {
		return due, nil
	}
	return due, err
}

func decodeNotice(key proto.Key, stored store.Record) (n notice, ok bool) {
	_, name, _ := strings.Cut(key.ID, ".")
	if id, ok := strings.CutSuffix(name, checkSuffix); ok {
		return notice{stored, key, id, nil}, true
	}
	last, err := proto.DecodeSession(stored.Value)
	return notice{stored, key, strings.TrimSuffix(name, endedSuffix), last}, err == nil
}

// claimNotice postpones an ended session by claimTimeout. Its new name is the receipt.
func (l Listeners) claimNotice(ctx context.Context, n notice) (receipt string, err error) {
	now := l.sessions.records.Now()
	receipt = noticeName(now.Add(claimTimeout), n.session)
	ttl := max(noticeRetention-now.Sub(n.last.Version.Time()), time.Second)
	key := noticeKey(l.tenant, n.last.Listener, receipt+endedSuffix)
	return receipt, l.replaceNotice(ctx, n, putNotice(key, n.Value, ttl))
}

// checkReminder ends a session that has expired or was revoked, and otherwise postpones its reminder.
func (l Listeners) checkReminder(ctx context.Context, listener string, n notice) error {
	entry, err := l.sessions.read(ctx, sessionKey(l.tenant, n.session), Latest)
	switch {
	case err == nil && entry.Value.listened() && entry.Value.Listener == listener:
		return l.replaceNotice(ctx, n, l.sessions.rules().reminder(nil, entry.Value)...)
	case err == nil || errors.Is(err, ErrNotFound) || errors.Is(err, ErrCorrupt):
		return l.replaceNotice(ctx, n)
	}
	return err
}

// replaceNotice atomically deletes n and applies changes. It returns store.ErrConflict if n is gone.
func (l Listeners) replaceNotice(ctx context.Context, n notice, changes ...store.Change) error {
	remove := store.Change{Verb: store.Delete, Key: n.key, PutOptions: store.PutOptions{CAS: n.CAS}}
	_, err := l.store.Transact(ctx, append(changes, remove))
	return err
}

func putNotice(key proto.Key, value []byte, ttl time.Duration) store.Change {
	return store.Change{Verb: store.Put, Key: key, Value: value, PutOptions: store.PutOptions{TTL: ttl}}
}

func noticeKey(tenant, listener, name string) proto.Key {
	return proto.Key{Tenant: tenant, Kind: proto.KindNotice, ID: listener + "/" + name}
}

func noticeName(due time.Time, session string) string {
	return fmt.Sprintf("%0*d.%s", dueDigits, due.UnixMilli(), session)
}

func checkListener(name string) error {
	if !listenerPattern.MatchString(name) {
		return fmt.Errorf("%w: listener %.80q: use 1 to 64 letters, digits, - and _", ErrInvalid, name)
	}
	return nil
}
