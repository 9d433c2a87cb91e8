package rules

import "klatch/proto"

// This file holds the rule for a logout in place that finds its user already logged out.
//
// Ann double-clicks "Log out", and her shop keeps the cart. The first logout shuts out every request that has read her
// session, and a logout that cannot be saved ends the session. But the second click has no login left to end, so it
// must not cost her the cart. It is saved, and grants nothing that a new request with the same cookie would not get.
//
// Both logouts stay final. The first may be a thief's, whose request goes on to log in again without a password. A
// request may undo only its own logout, so the second changes the record's Unbound once more; see origin.go. It keeps
// the nonce, so that the first can still save its flash message. ../testdata/double-logout.txt has examples.

// repeatsLogout reports whether t unbinds a user whom another request has already removed from the live session.
func (t *Transition) repeatsLogout(old Chain) bool {
	if !t.Unbind || !t.InPlace || !t.isCurrent(old) {
		return false
	}
	own, o := old[0].Value, t.View.Origin
	return own.User == "" && !o.hasUser("") && o.predatesUserOf(own)
}

// validateRepeatedLogout decides on such a logout outside case 1. Usually the first logout has made the same changes,
// and what other requests have saved since then stays. Otherwise it continues from its snapshot, like any logout,
// unless that would bring back something that was removed. The refusal then ends the session.
func (c *comparison) validateRepeatedLogout(v Verdict, attribute string) (Verdict, error) {
	latest := c.latest().Attributes
	switch {
	case c.isStoredIn(latest):
		v.edit = c.exemptEdit()
	case c.undoesRemoval(latest):
		return v, c.refusal(attribute)
	default:
		v.edit = c.restored()
		v.Outcome = Overwritten
		v.Attribute = attribute
	}
	return v, nil
}

// isStoredIn reports whether latest has all of the request's changes. A stamp counts too: if each logout has drawn a
// CSRF token, the browser shows the page with the second.
func (c *comparison) isStoredIn(latest proto.Attributes) bool {
	for name := range c.own.Differences(latest) {
		if c.modified[name] {
			return false
		}
	}
	return !c.hasDelta()
}
