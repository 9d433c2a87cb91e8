package rules

import (
	"slices"

	"klatch/proto"
)

// This file protects the changes of actions, the requests with a method such as POST that ask for turns.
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
	stamps := stamps{r.Now, snapshot.Stamps, snapshot.Reads.ToJSON}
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

// losesRealChange reports whether the request has a real change that no other request has stored.
func (c *comparison) losesRealChange() bool {
	for name := range c.modified {
		if c.modifiesReally(name) && c.stamps.differReally(name, c.latest().Attributes, c.own) {
			return true
		}
	}
	return false
}

// mayYield reports whether a request that may not overwrite an action's change keeps its response. With plain
// express-session, a query that has only stamped the time must not fail because another request has filled the cart.
func (c *comparison) mayYield(req *Proposal) bool {
	if req.Response.safe() {
		return c.mayDrop(req)
	}
	return !c.hasDelta() && !c.losesRealChange()
}
