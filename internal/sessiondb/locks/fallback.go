package locks

import (
	"context"
	"slices"
	"time"

	"klatch/internal/record"
	"klatch/proto"
)

// A node normally requests a lease by sending a message to the holder. When messages are being lost, it falls back to
// the store and rewrites the record unchanged. The holder sees this write in the record's list of recent writes and
// hands the lease to its author.

// inSync reports whether this node is receiving messages from all live peers.
func (k Locker) inSync() bool {
	return k.Records.InSync(k.Records.Now())
}

// requestViaStore requests a lease from its holder through the store. If that fails, the caller retries later.
func (k Locker) requestViaStore(ctx context.Context, key proto.Key) {
	entry, err := k.Sessions.Read(ctx, key, record.Latest)
	if err != nil {
		return
	}
	lease := entry.Value.Lease
	if lease == nil || lease.Writer == 0 || k.holds(lease) ||
		slices.ContainsFunc(entry.Value.Session.Writes, func(w proto.Write) bool {
			return w.Writer == k.Records.Writer && w.Version > lease.Token
		}) {
		return
	}
	next := k.Rules().NextRecord(entry.Value)
	_, _ = k.Sessions.Rewrite(ctx, entry, next, proto.Touched{Key: key, Version: next.Version})
}

// requesterInStore returns the node that has requested this node's lease through the store, or the zero value if there
// is none. The result has no name, because the record lists writers by incarnation only.
func (k Locker) requesterInStore(record *proto.Session) (waiting proto.Sender) {
	if !k.holds(record.Lease) {
		return waiting
	}
	for _, w := range slices.Backward(record.Writes) {
		if w.Version <= record.Lease.Token {
			break
		}
		if w.Writer != k.Records.Writer {
			waiting.Incarnation = w.Writer
		}
	}
	if waiting.Incarnation != 0 && k.inSync() { // the write was a touch, not a request
		return proto.Sender{}
	}
	return waiting
}

// pollInterval returns how long a waiter sleeps before rereading the lease from the store.
func (k Locker) pollInterval() time.Duration {
	if k.inSync() {
		return pollEvery
	}
	return maxServing
}
