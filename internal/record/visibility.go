package record

import (
	"slices"

	"klatch/proto"
)

// Propagate is the last step of a write before it is acknowledged. It waits until the invalidations that this node has
// published are on their way to the peers or, if confirm is set, until each peer has applied them or bypasses its
// cache. The write is already committed, so Propagate cannot fail or be canceled. It takes at most cluster.MaxLag.
//
// [Table.Commit], [Update] and [Engine.Txn] call it with [Options.ConfirmWrites].
func (e *Engine) Propagate(confirm bool) {
	if confirm {
		_ = e.Settle(e.life) // fails only when the engine closes
	} else {
		e.Flush()
	}
}

// propagate calls Propagate after a write with these notifications, unless it has left the record's content as it was.
func (t *Table[V]) propagate(notifications []proto.Notification) {
	if len(notifications) == 0 || slices.ContainsFunc(notifications, announcesChange) {
		t.engine.Propagate(t.engine.ConfirmWrites)
	}
}

func announcesChange(n proto.Notification) bool {
	switch n.(type) {
	case proto.Invalidate, proto.Event:
		return true
	}
	return false
}
