package rules

import (
	"slices"

	"klatch/proto"
)

// This file holds the rules for Java, whose stock stores lose a write only to another write of the same attribute.
//
// Spring Session's applications rely on that. An operator demotes Ann, and marks her session. Her next page removes the
// mark with one save, and stores her new roles with a second. If the second were dropped because of what the page has
// read, she would stay administrator. So only an action's first save is validated, and only against other actions.
// Any other save merges, except for an attribute that it has read, and that an action or a locked save has changed.

// sharingObjects has the frameworks with a session manager, unless their save is ByAttribute.
var sharingObjects = []string{"tomcat", "glassfish", "spring-boot"}

// mergesByAttribute reports whether a save of own is Spring Session's. Across a login or rotation, reads are validated
// as for any framework, because one of the requests may be an attacker's.
func (c *comparison) mergesByAttribute(req *Proposal, own *Revision) bool {
	acrossLogin := !own.IsLive() || req.completesLogin(own)
	return c.ByAttribute && !c.strict && !c.made.cleared && !acrossLogin
}

// outdatedRead returns an attribute that this action has read, and that another may have changed. It returns nil if
// this one has nothing to lose.
func (c *comparison) outdatedRead() *string {
	if !c.action || !c.followsAction() || first(c.modified, c.isUnstored) == nil {
		return nil
	}
	return first(c.changed, func(name string) bool {
		return c.hasRead(name) && c.stamps.differReally(name, c.Attributes, c.latest().Attributes)
	})
}

// validateByAttribute completes v for a save that another request has overtaken.
func (c *comparison) validateByAttribute(v Verdict, response Response) (Verdict, error) {
	if name := c.outdatedRead(); name != nil && c.Saved == 0 {
		return v, c.refusal(*name)
	}
	v.edit = c.made
	// Under the lock, the values are not compared. Two requests that each spend the last credit write the same one.
	contested := slices.DeleteFunc(c.made.changes.names(), func(name string) bool { return !c.changed[name] })
	if len(contested) == 0 {
		return v, nil
	}
	predatesLock := c.Version < c.latest().LockedChange
	locked := func(name string) bool { return predatesLock && c.changed[name] && c.hasRead(name) }
	protected := func(name string) bool { return locked(name) || c.undoesAction(name) }
	index := slices.IndexFunc(contested, protected)
	if index < 0 {
		v.Outcome = Overwritten
		v.Attribute = contested[0]
		return v, nil
	}
	v.Attribute = contested[index]
	losesChange := !response.safe() && slices.ContainsFunc(contested, func(name string) bool {
		return protected(name) && c.modifiesReally(name)
	})
	if losesChange || (slices.ContainsFunc(contested, locked) && (!response.safe() || response.Redirects())) {
		return v, c.refusal(v.Attribute)
	}
	v.Outcome = Dropped
	v.edit.changes = c.made.changes.filter(func(name string) bool { return !protected(name) })
	v.Keep = v.edit.changes.names()
	return v, nil
}

// mergesObjects reports whether a session manager's save merges although it has read what has changed. A page shows the
// cart, and stores a form. It may only write objects and CSRF tokens that no other has changed. A flag, a number or
// a text may follow from what it has read, as "verified" and a cart's total do.
func (c *comparison) mergesObjects() bool {
	latest := c.latest()
	isPlain := func(name string) bool {
		value, exists := c.own.Get(name)
		return !exists || (value.Kind == proto.JSON && !isCSRFToken(name) && c.modifiesReally(name))
	}
	isContested := func(name string) bool { return c.hasWritten(name) && c.loses(name, latest.Attributes, c.own) }
	return !c.ByAttribute && slices.Contains(sharingObjects, c.Libraries.Framework) && !c.made.cleared &&
		c.Version >= latest.LockedChange && !c.anyRemovedButKept(c.read, latest.Attributes, c.own) &&
		c.outdatedRead() == nil && first(c.modified, isPlain) == nil && first(c.changed, isContested) == nil
}

// erasesAttribute reports whether a user's rotation or repeated login would erase an attribute that it has not written,
// if it continued from its snapshot. That attribute may be the operator's mark, so the request is refused instead.
//
// A guest's login is never refused for this, because whoever has planted his cookie could then keep him out.
func (c *comparison) erasesAttribute(inherited *proto.Session) bool {
	return c.ByAttribute && inherited.User != "" && !c.coversChanged()
}
