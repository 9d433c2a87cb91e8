package history

// MutualExclusion checks that leases protect a record. A client may save under a lease only until it releases the lease
// or another client acquires it. Between the read and the save of this client, no other client may write the record.
// The token of a new lease must not be lower than the token of the lease before.
//
// The check also works for operations that overlap in time, because the store gives versions and tokens in order.
type MutualExclusion struct{}

// turn has the operations of one client, from the time it acquires the lease of a key until it releases the lease.
type turn struct {
	take  Operation
	saves []Operation // acknowledged writes under the lease
	free  Operation   // the release of the lease; zero if no release was acknowledged
}

// Check implements Checker.
func (MutualExclusion) Check(h History) []Violation {
	f := &findings{promise: "mutual exclusion"}
	for _, key := range h.ByKey() {
		turns := turnsOf(key)
		for _, t := range turns {
			if f.full() {
				return f.found
			}
			t.tokens(f, turns)
			for _, save := range t.saves {
				t.fenced(f, save, turns)
				unseen(f, save, key)
			}
		}
	}
	return f.found
}

// turnsOf returns the turns of a key, in the order of the requests for the lease.
func turnsOf(key History) []*turn {
	var turns []*turn
	named := map[string]*turn{}
	for _, o := range key {
		t := named[o.Turn]
		switch {
		case !o.acknowledged():
		case o.Kind == Take:
			t = &turn{take: o}
			named[o.Turn] = t
			turns = append(turns, t)
		case t == nil:
		case o.Kind == Free:
			t.free = o
		case o.writes():
			t.saves = append(t.saves, o)
		}
	}
	return turns
}

// tokens checks that the token of t is not lower than the tokens of earlier turns. An equal token is allowed only on
// the same node, because a node may pass its lease from one request to the next.
func (t *turn) tokens(f *findings, turns []*turn) {
	for _, earlier := range turns {
		switch old, next := earlier.take, t.take; {
		case old.Lease == 0 || next.Lease == 0 || !old.before(next):
		case next.Lease < old.Lease:
			f.add([]Operation{old, next}, "a client got a lease with a lower token than an earlier lease")
			return
		case next.Lease == old.Lease && next.Node != old.Node:
			f.add([]Operation{old, next}, "two nodes have the same lease")
			return
		}
	}
}

// fenced checks that the client did not save after it had released the lease, or after another client had acquired it.
func (t *turn) fenced(f *findings, save Operation, turns []*turn) {
	if t.free.before(save) {
		f.add([]Operation{t.take, t.free, save}, "a holder saves after it has released the lease")
	}
	for _, other := range turns {
		if t.overtaken(other.take, save) {
			f.add([]Operation{t.take, other.take, save}, "a holder saves after another client has acquired the lease")
			return
		}
	}
}

// overtaken reports whether another client acquired the lease after t began and before the save.
func (t *turn) overtaken(next, save Operation) bool {
	switch own := t.take.Lease; {
	case own == 0:
		return false
	case next.Lease == own: // the node has passed its lease to its next request
		return t.take.before(next) && next.before(save)
	default:
		return next.Lease > own && next.Lease < save.Version
	}
}

// unseen reports a violation if the holder overwrote a write that the holder had not read. Such a write has a version
// between the versions that the holder read and wrote.
func unseen(f *findings, save Operation, key History) {
	for _, o := range key {
		if o.acknowledged() && o.Version > save.Expect && o.Version < save.Version {
			f.add([]Operation{o, save}, "a holder saves a change of version %s, but there was a later version", save.Expect)
			return
		}
	}
}
