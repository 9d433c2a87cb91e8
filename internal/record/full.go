package record

import (
	"context"
	"time"

	"klatch/store"
)

// A store that has run out of space refuses tombstones too, but may still delete. The engine then deletes the record
// instead, as if its tombstone had expired early. It cannot do so for a transaction, which would no longer be atomic.

// resendWindow is how long after a write its node may still resend it, allowing for one second of clock skew.
const resendWindow = maxWait + time.Second

// needsTombstone reports whether a record's last write may still be resent. If that write created the record, the
// resend requires only that the key is absent, so without a tombstone it would bring the deleted record back.
func (t *Table[V]) needsTombstone(entry *Entry[V]) bool {
	version, _ := entry.Value.Versions()
	return t.engine.Skew.Now().Earliest.Sub(version.Time()) < resendWindow
}

// deleteInstead deletes the record that w would replace with a tombstone. Its results are those of [Table.Put].
func (t *Table[V]) deleteInstead(ctx context.Context, w *Write[V]) (*Entry[V], error) {
	_, err := t.remove(ctx, w.Key, w.Base.CAS, nil)
	t.engine.publishOutcome(notificationsOf(w), err)
	if err != nil {
		return nil, err
	}
	return &Entry[V]{Value: w.Value, CAS: store.Absent}, nil
}
