package history

import "klatch/proto"

// ReadYourWrites checks that a client reads its own last write or a newer version. A read at level latest must include
// all earlier writes of the client. A read with a token must include all earlier writes of the client up to the version
// in the token. Reads at level local are not checked.
type ReadYourWrites struct{}

// Check implements Checker.
func (ReadYourWrites) Check(h History) []Violation {
	f := &findings{promise: "read your writes"}
	eachRead(h, f, Operation.writes, "the client reads something older than it has written")
	return f.found
}

// MonotonicReads checks that the versions a client reads never go backwards. A read at level latest must reflect every
// version that the client has read; a read with a token, those up to the token. Reads at level local are not checked.
type MonotonicReads struct{}

// Check implements Checker.
func (MonotonicReads) Check(h History) []Violation {
	f := &findings{promise: "monotonic reads"}
	eachRead(h, f, func(o Operation) bool { return o.Kind == Read },
		"the client reads something older than it has read before")
	return f.found
}

// eachRead checks each read against the same client's earlier operations selected by sees, and reports violations with
// the text wrong.
func eachRead(h History, f *findings, sees func(Operation) bool, wrong string) {
	keys := map[string]History{}
	for key, operations := range h.ByKey() {
		keys[key] = operations
	}
	for _, client := range h.ByClient() {
		for key, operations := range client.ByKey() {
			seen := newTimeline(operations, sees)
			for _, read := range operations {
				if f.full() {
					return
				}
				if earlier, ok := promised(read, seen); ok && falls(keys[key], read, earlier.Version) {
					f.add([]Operation{earlier, read}, "%s", wrong)
				}
			}
		}
	}
}

// promised returns the newest operation that the read must reflect, or false if there is none.
func promised(read Operation, seen timeline) (Operation, bool) {
	switch {
	case read.Kind != Read:
		return Operation{}, false
	case read.Level == Latest:
		return seen.before(read.Start)
	case read.Level != Local && read.Token > 0:
		return seen.notAbove(read.Token, read.Start)
	default:
		return Operation{}, false
	}
}

// falls reports whether the read returned something older than version.
func falls(key History, read Operation, version proto.Version) bool {
	switch read.Outcome {
	case OK:
		return read.Version < version
	case Absent:
		return version > 0 && !mayBeDeleted(key, read)
	default:
		return false
	}
}

// TokenHonoured checks that a read never returns a version older than its token, which may come from another client.
// Tokens that no node issued are not checked.
type TokenHonoured struct{}

// Check implements Checker.
func (TokenHonoured) Check(h History) []Violation {
	f := &findings{promise: "token honoured"}
	for _, key := range h.ByKey() {
		given := map[proto.Version]Operation{}
		for _, o := range key {
			if old, ok := given[o.Version]; o.acknowledged() && o.Version > 0 && (!ok || o.End < old.End) {
				given[o.Version] = o
			}
		}
		for _, read := range key {
			giver, ok := given[read.Token]
			if read.Kind == Read && read.Level != Local && ok && giver.before(read) && falls(key, read, read.Token) {
				f.add([]Operation{giver, read}, "the read returns something older than its token")
			}
		}
	}
	return f.found
}
