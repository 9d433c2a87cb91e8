package history

// MutualExclusion checks that leases protect a record. A client may save under a lease only until it releases the lease
// or another client acquires it, and no other client may write between the holder's read and its save. Fencing tokens
// must never decrease.
//
// Overlapping operations can be checked too, because the store orders versions and tokens.
type MutualExclusion struct{}

// turn holds one client's operations on a key, from acquiring its lease to releasing it.
type turn struct {
	take  Operation
	saves []Operation // acknowledged writes under the lease
	free  Operation   // zero if no release was acknowledged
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

// turnsOf returns a key's turns, in the order the lease was requested.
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

// tokens checks that t's fencing token is not lower than those of earlier turns. Equal tokens are allowed only on the
// same node, which may hand its lease from one request to the next.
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

// fenced checks that the save did not follow the lease's release or its acquisition by another client.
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
	case next.Lease == own: // handed over to the node's next request
		return t.take.before(next) && next.before(save)
	default:
		return next.Lease > own && next.Lease < save.Version
	}
}

// unseen reports a lost update: a write whose version lies between the version that the holder read and the one it
// wrote.
func unseen(f *findings, save Operation, key History) {
	for _, o := range key {
		if o.acknowledged() && o.Version > save.Expect && o.Version < save.Version {
			f.add([]Operation{o, save}, "a holder saves a change of version %s, but there was a later version",
				save.Expect)
			return
		}
	}
}
