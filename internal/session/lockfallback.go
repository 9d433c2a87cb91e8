package session

import (
	"context"
	"slices"
	"time"

	"klatch/proto"
)

// A node asks the holder of a lease for it by a message. If messages are lost, it asks through the store instead: it writes the
// record again without a change. The holder finds this write in the list of the last writes, and passes the lease to its writer.

// inSync reports whether this node hears all live nodes.
func (k Locker) inSync() bool {
	return k.m.records.InSync(k.m.records.Now())
}

// requestViaStore asks the holder of a lease for it through the store. If another write comes first, the caller asks again after a while.
func (k Locker) requestViaStore(ctx context.Context, key proto.Key) {
	copy, err := k.m.get(ctx, key, k.m.latest())
	if err != nil {
		return
	}
	lease := copy.Value.record.Lease
	if lease == nil || lease.Writer == 0 || k.holds(lease) || slices.ContainsFunc(copy.Value.record.Writes, func(w proto.Write) bool {
		return w.Writer == k.m.records.Writer && w.Version > lease.Token
	}) {
		return
	}
	_, _ = k.m.write(ctx, key, copy, k.m.nextRecord(copy), proto.Touched{Key: key})
}

// requesterInStore returns the node that has asked for a lease of this node through the store. The result has no name, because the
// record lists only the boots of writers. It is zero if no node has asked.
func (k Locker) requesterInStore(record *proto.Session) (waiting proto.Sender) {
	if !k.holds(record.Lease) {
		return waiting
	}
	for _, w := range slices.Backward(record.Writes) {
		if w.Version <= record.Lease.Token {
			break
		}
		if w.Writer != k.m.records.Writer {
			waiting.Incarnation = w.Writer
		}
	}
	if waiting.Incarnation != 0 && k.inSync() { // then the write has recorded an access
		return proto.Sender{}
	}
	return waiting
}

// pollInterval returns how long a request waits for the lease before it reads the lease in the store again.
func (k Locker) pollInterval() time.Duration {
	if k.inSync() {
		return pollEvery
	}
	return maxServing
}
