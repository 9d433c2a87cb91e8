package events

import (
	"slices"

	"klatch/proto"
)

// Past is an event retained in the log.
type Past struct {
	proto.Event
	Incarnation uint64 // of the publishing node
}

// History returns up to limit events of a record, newest first. The log retains only the last few thousand events
// across all records.
func (l *Log) History(key proto.Key, limit int) (past []Past) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range slices.Backward(l.ring) {
		if r.Event.Key == key && len(past) < limit {
			past = append(past, r)
		}
	}
	return past
}
