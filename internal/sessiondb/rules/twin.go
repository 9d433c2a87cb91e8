package rules

import "klatch/proto"

// This file holds the rule for a double click on a login that requests a new ID itself, as Django's and Java's do.
//
// Ann, a guest with a voucher, clicks "Log in" twice. The second login is late, so it starts an empty session, and her
// browser may keep either cookie. A copy would turn one voucher into two. Nor may both cookies name one session, as
// they do after an automatic login: Mallory, who has planted the old cookie and knows Ann's password, could send the
// second login, and wait for her to enter her second factor.
//
// So the two sessions stay separate, and are twins: the guest's values move to the one whose cookie a request brings.
// That ends once either session is changed. Nodes of 0.4.0 move nothing, which is what the stock store does.

// twinOf returns the session from which next, the result of a late login that has made some changes, may take the
// guest's values, or nil.
//
// The logins must have had the same effect, apart from times and CSRF tokens. Otherwise the first may have marked the
// voucher as spent, or the second may have computed a total of zero from its empty cart.
func (r Rules) twinOf(old Chain, t *Transition, next *proto.Session, made edit) *proto.Twin {
	if !t.repeatsLogin(old) || old[0].Value.User != "" || old[0].Value.End.Repeat != nil {
		return nil
	}
	guest, first := old[0].Value.Attributes, old[1].Value
	hasValues := false
	for name := range first.Attributes.Differences(next.Attributes) {
		_, written := made.changes[name]
		switch {
		case !written && first.Attributes.SameValue(name, guest):
			hasValues = true
		case !first.Attributes.Has(name) || !next.Attributes.Has(name):
			return nil
		case !isCSRFToken(name) && r.stampsOf(Snapshot{}).differReally(name, first.Attributes, next.Attributes):
			return nil
		}
	}
	switch {
	case hasValues:
		return &proto.Twin{ID: first.Key.ID, Changed: first.Changed, Own: next.Changed}
	case first.HasTwin(): // this is a third click
		return &proto.Twin{ID: first.Twin.ID, Changed: first.Twin.Changed, Own: next.Changed}
	}
	return nil
}

// HasTwin reports whether the record is an unchanged session that may take a guest's values from its twin.
func (r *Revision) HasTwin() bool { return r.IsLive() && r.Twin != nil && r.Twin.Own == r.Changed }

// TakeFromTwin returns the plan that moves the guest's values from twin, which may be zero, to own. If it is too late
// for that, own only loses its twin. nonce is a new Nonce for twin.
func (r Common) TakeFromTwin(own, twin Stored, nonce uint64) Plan {
	if !own.Value.HasTwin() {
		return Plan{Unchanged: own}
	}
	unchanged := twin.Value != nil && twin.Value.IsLive() && twin.Value.Changed == own.Value.Twin.Changed
	if !unchanged || twin.Value.Lease != nil || own.Value.Lease != nil {
		next := r.NextRecord(own.Value)
		next.Twin = nil
		return r.Replace(own, next)
	}
	all := twin.Value.Attributes
	kept, moved := map[string]proto.Attribute{}, map[string]bool{}
	for name := range all.Differences(own.Value.Attributes) {
		if value, exists := own.Value.Attributes.Get(name); exists {
			kept[name] = value
		} else {
			moved[name] = true
		}
	}
	taker, giver := own.Value.Clone(), twin.Value.Clone()
	taker.Attributes = all.With(kept, nil).CompressChanged(all)
	giver.Attributes = all.With(nil, moved)
	// A request that has read the voucher in the twin must not spend it there.
	giver.Nonce = nonce
	r.advanceUnbound(giver)
	took, gave := r.stampChange(own.Value.Key, taker, false), r.stampChange(twin.Value.Key, giver, false)
	giver.Twin = &proto.Twin{ID: own.Value.Key.ID, Changed: taker.Changed, Own: giver.Changed}

	var p Plan
	r.put(&p, r.newWrite(own.Value.Key, own, taker, took))
	r.put(&p, r.newWrite(twin.Value.Key, twin, giver, gave))
	for i := range p.Sessions {
		p.Sessions[i].Relaxed = false
	}
	r.confirm(&p, twin.Value.Key)
	return p
}
