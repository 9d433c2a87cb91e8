package rules

import (
	"slices"

	"klatch/proto"
)

// This file holds the rule for Spring Session, whose stock stores save each attribute separately. Its applications rely
// on that: a write is lost only to another write of the same attribute.
//
// An operator demotes Ann, and marks her session. Her next page removes the mark with one save, and stores her new
// roles with a second. If the second were dropped because of what the page has read, she would stay administrator.
//
// So a save merges whatever its request has read. That allows write skew, as those stores do. Only a locked change and
// an action's real change are protected, and as in other frameworks, only from a request that has read the attribute's
// older value. A filter may stamp the time on each request while one of them refreshes a token under the lock. That
// must not fail the others.

// mergesByAttribute reports whether the rule applies to a save of own. Across a login or rotation, reads are validated
// as for any framework, because one of the requests may be an attacker's.
func (c *comparison) mergesByAttribute(req *Proposal, own *Revision) bool {
	acrossLogin := !own.IsLive() || req.completesLogin(own)
	return c.ByAttribute && !c.strict && !c.made.cleared && !acrossLogin
}

// validateByAttribute completes v for a save that another request has overtaken.
func (c *comparison) validateByAttribute(v Verdict, response Response) (Verdict, error) {
	v.edit = c.made
	// Under the lock, the values are not compared. Two requests that each spend the last credit write the same one.
	contested := slices.DeleteFunc(c.made.changes.names(), func(name string) bool { return !c.changed[name] })
	if len(contested) == 0 {
		return v, nil
	}
	v.Repeats = c.repeatsAction()
	predatesLock := c.Version < c.latest().LockedChange
	locked := func(name string) bool { return predatesLock && c.changed[name] && c.hasRead(name) }
	protected := func(name string) bool { return locked(name) || c.undoesAction(name) }
	first := slices.IndexFunc(contested, protected)
	if first < 0 {
		v.Outcome = Overwritten
		v.Attribute = contested[0]
		return v, nil
	}
	v.Attribute = contested[first]
	losesChange := !response.safe() && slices.ContainsFunc(contested, func(name string) bool {
		return protected(name) && c.modifiesReally(name)
	})
	if losesChange || (slices.ContainsFunc(contested, locked) && (!response.safe() || response.redirects())) {
		return v, c.refusal(v.Attribute)
	}
	v.Outcome = Dropped
	v.edit.changes = c.made.changes.filter(func(name string) bool { return !protected(name) })
	v.Keep = v.edit.changes.names()
	return v, nil
}

// erasesAttribute reports whether a user's rotation or repeated login would erase an attribute that it has not written,
// if it continued from its snapshot. That attribute may be the operator's mark, so the request is refused instead.
//
// A guest's login is never refused for this, because whoever has planted his cookie could then keep him out.
func (c *comparison) erasesAttribute(inherited *proto.Session) bool {
	return c.ByAttribute && inherited.User != "" && !c.coversChanged()
}
