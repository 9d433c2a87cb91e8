package rules

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"klatch/proto"
)

// This file holds the rules for a late request: one that begins within ten seconds after its ID was replaced.
//
// Mallory has a voucher, logs in, and spends it. If his old cookie still showed the voucher, he could spend it again.
// So a late request sees an empty session, as on a stock store. But it may also be Ann's other tab, and the cookie of a
// new session would overwrite her login. So it saves nothing, unless it logs in.
//
// Some stock stores keep the ID at a login, and klatch replaces it unasked; see [Login.Automatic]. On those stores, the
// second request of a double click passes its CSRF check, and keeps the guest's cart. A [proto.Repeat] in the alias
// allows both. twin.go keeps the cart for the other logins.

// maxShown limits the attributes that a late request can see.
const maxShown = 32

// isCSRFToken reports whether an attribute has the kind of name that CSRF libraries give their tokens, such as
// csrf_token, _csrfSecret or XSRF-TOKEN. A late request gains nothing from a token: its session is empty.
func isCSRFToken(name string) bool {
	name = strings.ToLower(name)
	return strings.Contains(name, "csrf") || strings.Contains(name, "xsrf")
}

// repeatOf returns the Repeat for the alias that t makes of own, or nil. next is the session that t issues.
func (t *Transition) repeatOf(own *Revision, next *proto.Session) *proto.Repeat {
	if !t.Automatic || own.User != "" || next.Grace == nil {
		return nil
	}
	repeat := &proto.Repeat{Issued: next.Changed}
	for name := range own.Attributes.Sizes() {
		if len(repeat.Shown) < maxShown && (isCSRFToken(name) || slices.Contains(t.CSRF, name)) {
			repeat.Shown = append(repeat.Shown, name)
		}
	}
	return repeat
}

// ShowRepeat gives the hidden view of a late request the attributes that the Repeat of its alias allows, if any.
func (s *View) ShowRepeat() {
	alias := s.Base.Value
	if alias.End.Repeat == nil {
		return
	}
	shown := map[string]proto.Attribute{}
	for _, name := range alias.End.Repeat.Shown {
		if value, exists := alias.Attributes.Get(name); exists {
			shown[name] = value
		}
	}
	s.Record.End.Repeat = alias.End.Repeat
	s.Record.Attributes = proto.Attributes{}.With(shown, nil)
}

// repeatsLogin reports whether t logs the same user in a second time from the old ID, and takes over its grace period,
// because the browser probably ends up with the second cookie. The exception is a first session that another API client
// has locked: if the response to its login was lost, that client needs the old ID to release the lock.
func (t *Transition) repeatsLogin(old Chain) bool {
	sameUser := len(old) == 2 && old.IsLive() && t.User != "" && t.User == old.Last().Value.User
	if !sameUser || t.View.IsNew() || t.LogoutOthers {
		return false
	}
	lease := old.Last().Value.Lease
	return lease == nil || lease.Writer != 0 || lease.Token == t.Lease
}

// repetition is what a login does about an earlier automatic login from the same guest's ID. The stock store would have
// one session for both, so the guest's voucher must not end up in two.
type repetition uint8

const (
	separate   repetition = iota // no rule of this file applies
	shares                       // it continues from the guest's session, which has nothing of value
	supersedes                   // it has the guest's values, and takes the place of the first login's session
)

// after returns the Repeat of an alias that the login's session next takes over. old may be nil.
func (how repetition) after(old *proto.Repeat, next *proto.Session) *proto.Repeat {
	switch {
	case old == nil:
		return nil
	case how == separate:
		return &proto.Repeat{Shown: old.Shown}
	}
	return &proto.Repeat{Shown: old.Shown, Issued: next.Changed}
}

// SkipSuperseded shortens a chain that leads from an outdated copy of an alias, through a session that a repeated login
// has ended, to that login's session. The result is what the current alias would give.
func (c Chain) SkipSuperseded() Chain {
	if len(c) != 3 || c[0].Value.End.Repeat == nil {
		return c
	}
	if first := c[1].Value; first.IsTombstone() && first.Parent == c[2].Value.Parent {
		return Chain{c[0], c[2]}
	}
	return c
}

// repetitionOf returns an error for an early login that would copy a guest's values, but cannot undo the first login.
func (r Rules) repetitionOf(old Chain, t *Transition) (repetition, error) {
	// A retry finds the session of its own first attempt.
	if len(old) < 2 || !old.IsLive() || old[0].Value.End.Repeat == nil || old[1].Value.Key == t.Key {
		return separate, nil
	}
	alias := old[0].Value
	early := t.View.AccessTo(alias) != MayRead
	if t.View.IsNew() || (early && t.View.Hidden) { // it starts from the empty session that it has seen
		return separate, nil
	}
	hasValues := false
	for name := range alias.Attributes.Sizes() {
		hasValues = hasValues || r.isGuestValue(t, alias, name)
	}
	reachesValues := t.repeatsLogin(old) && alias.End.Repeat.Issued != 0
	switch repeats := reachesValues && (early || isUnchanged(old)); {
	case repeats && hasValues:
		return supersedes, nil
	case repeats:
		return shares, nil
	case early && hasValues && !t.LogoutOthers:
		return separate, alias.Gone()
	}
	return separate, nil
}

func (r Rules) isGuestValue(t *Transition, alias *Revision, name string) bool {
	snapshot, _ := t.snapshot()
	isToken := slices.Contains(alias.End.Repeat.Shown, name)
	return alias.Attributes.Has(name) && !r.Settings.IsIndependent(name, snapshot.Libraries) && !isToken
}

// isUnchanged reports whether no request has changed the session of the first login, which is the second record of old.
// Only then may a late login have the guest's values. An early one has read them anyway.
func isUnchanged(old Chain) bool { return old[1].Value.Changed == old[0].Value.End.Repeat.Issued }

// continuesFirstLogin reports whether t is a late login that takes over the attributes of the first login's session, as
// on the stock store. It must not take the guest's, of which the first login may have spent some.
func (t *Transition) continuesFirstLogin(old Chain, repeats repetition) bool {
	return repeats == supersedes && t.View.AccessTo(old[0].Value) == MayRead
}

// validateLateLogin decides on the changes of such a login. If it has read one of the guest's values, it has found
// none, and may have computed a total of zero from an empty cart. So the result of the first login stands.
func (r Rules) validateLateLogin(t *Transition, made edit, alias *Revision) (Verdict, error) {
	v := Verdict{edit: made, wrote: true}
	snapshot, known := t.snapshot()
	switch {
	case !known:
		return v, nil
	case snapshot.VersionOnly:
		return v, ErrOutdated
	}
	c := r.newComparison(snapshot, made, alias.Session)
	if _, conflicts := c.conflict(); conflicts {
		v.edit = c.exemptEdit()
	}
	return v, nil
}

// undoLogin ends the session of the first login. Its tombstone names next, the second login's session, so that a
// request with the first login's cookie is forwarded to it; see forward.go. If another request has changed the first
// session, the tombstone only makes such a request late.
func (r Rules) undoLogin(p *Plan, old Chain, next *proto.Session, end proto.End) {
	first := old.Last()
	end.Deleted = true
	tombstone := r.tombstone(first.Value)
	tombstone.End = &end
	tombstone.DeletedBy = otherRequests // or a request that has read the values there could log in with them
	if isUnchanged(old) {
		tombstone.ListedUntil = r.forwardLife(next)
	}
	r.end(p, first, tombstone, proto.Destroyed)
	r.confirm(p, first.Value.Key)
}

// failsAsLate reports whether a save has failed with cause because its request is late.
func (req *Proposal) failsAsLate(cause error) bool {
	hasReadNothing := req.View.Origin.ID == "" && (req.View.IsNew() || req.View.IsLate())
	return hasReadNothing && errors.Is(cause, ErrReplaced)
}

// loseLate is like lose for a late request, whose refusal is lost. Middleware writes to any empty session, such as a
// CSRF token. That is dropped. An action that reports success and has set anything else is refused.
func (r Rules) loseLate(req *Proposal, lost *RaceError) error {
	if cmp.Or(req.Conflict, r.Settings.Conflict) == Strict {
		return lost
	}
	seen := &proto.Session{Attributes: req.View.Record.Attributes}
	made, err := req.editOf(seen)
	if err != nil {
		return lost
	}
	snapshot, _ := req.snapshot()
	snapshot.Attributes = seen.Attributes
	var changed []string
	for name := range r.newComparison(snapshot, made, seen).modified {
		if !isCSRFToken(name) && !seen.Attributes.Has(name) {
			changed = append(changed, name)
		}
	}
	response := req.Response
	isAction := response.Method != "" && !response.hasSafeMethod()
	if len(changed) > 0 && isAction && response.Status < statusBadRequest {
		if snapshot.VersionOnly && !req.View.IsNew() { // the status comes with the whole snapshot
			return ErrOutdated
		}
		return lost
	}
	lost.Outcome = Dropped
	lost.Unlisted = len(changed) == 0
	return lost
}
