package rules

import (
	"slices"

	"klatch/proto"
)

// This file protects the changes of actions, the requests with a method such as POST that take turns.
//
// Two actions usually do not overlap, because the second waits for its turn. But a turn is advisory: its node may
// crash, and a route that rarely changes its session takes none. Then two clicks may add to the same old cart. The
// second save must neither overwrite the first, nor be dropped with a success, so it is refused.
//
// Only a real change is protected: any but one of an exempt attribute or of a stamp; see stamp.go. The traces in
// ../testdata/action-*.txt have examples.

// RealChange describes what an action has really changed with one save.
type RealChange struct {
	// Names leaves out what Add and Append have changed, because they lose nothing if they overlap.
	Names []string
	Again bool // the request has saved before
}

// noteActionChange keeps older snapshots from overwriting next, if e is an action's real change to the attributes in
// before. next must have its new version.
func (r Rules) noteActionChange(req *Proposal, e edit, next *proto.Session, before proto.Attributes) RealChange {
	if !req.Action || (!req.View.IsNew() && req.completesLogin(req.View.Base.Value)) {
		return RealChange{}
	}
	snapshot, _ := req.snapshot()
	stamps := r.stampsOf(snapshot)
	real := RealChange{Again: snapshot.Saved != 0}
	for name, made := range e.changes {
		if snapshot.exempts(name, r.Settings) || !stamps.differReally(name, before, next.Attributes) {
			continue
		}
		next.ActionChange = next.Changed
		if !made.isDelta() {
			real.Names = append(real.Names, name)
		}
	}
	slices.Sort(real.Names)
	return real
}

// undoesAction reports whether the request's value of an attribute could replace an action's real change. A blind
// assignment may do so, because it would have the same result after that action.
func (c *comparison) undoesAction(name string) bool {
	latest := c.stored[0]
	return c.Version < latest.ActionChange && c.changed[name] && c.hasRead(name) &&
		c.stamps.differReally(name, latest.Attributes, c.own)
}

// undoesAnyAction is undoesAction for a request that would overwrite everything that has changed.
func (c *comparison) undoesAnyAction() bool {
	for name := range c.changed {
		if c.undoesAction(name) {
			return true
		}
	}
	return false
}

// modifiesReally reports whether the request has really changed an attribute of its snapshot.
func (c *comparison) modifiesReally(name string) bool {
	return c.modified[name] && c.stamps.differReally(name, c.Attributes, c.own)
}

// losesChange reports whether an action would lose something that matters if its changes were dropped. It can do
// without a value that another request has stored too, apart from stamps, as when both have refreshed one token.
//
// It can also do without a time: a query that shows the cart and stamps the time must not fail because the cart has
// changed. That holds neither for a token, which may be the ID of an address, nor for an explicit save.
func (c *comparison) losesChange(response Response) bool {
	times := stamps{now: c.stamps.now, toJSON: c.stamps.toJSON, onlyTimes: true}
	for name := range c.modified {
		stored := c.changed[name] && !c.stamps.differReally(name, c.latest().Attributes, c.own)
		if !stored && (response.Status == 0 || times.differReally(name, c.Attributes, c.own)) {
			return true
		}
	}
	return false
}

// repeatsAction reports whether the request has changed a value just as another action has. Both may have added one to
// the same number. Nothing shows that, so the save succeeds, but its route should take turns. Creating or deleting a
// value does not count, because parallel queries often set the same default.
func (c *comparison) repeatsAction() bool {
	latest := c.stored[0]
	for name := range c.modified {
		replaces := c.Attributes.Has(name) && c.own.Has(name) && c.hasRead(name) && c.modifiesReally(name)
		if replaces && c.Version < latest.ActionChange && latest.Attributes.SameValue(name, c.own) {
			return true
		}
	}
	return false
}
