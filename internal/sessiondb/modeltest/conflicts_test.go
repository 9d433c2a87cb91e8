package modeltest

import (
	"cmp"
	"maps"
	"slices"
)

// This file is the model's rule for requests that overlap, from docs/reference/conflicts.md. Values are
// numbers, so the only removal is a deletion.

// names are the attributes that can conflict.
var names = []string{"a", "b", "c"}

// flash is an independent attribute.
const flash = "flash"

// kind is what the rule knows about a request's method and response.
type kind string

const (
	action   kind = "" // a POST, or any request in an explicit save
	page     kind = "a page"
	redirect kind = "a redirecting GET"
)

// reads is what a request has looked at before writing it.
type reads struct {
	values []string
	listed bool // which attributes exist
	user   bool
}

// look notes that the handler of r has looked at its session.
func (r *request) look(at reads) {
	r.reads.user = r.reads.user || at.user
	if r.unsaved.clear {
		return
	}
	r.reads.listed = r.reads.listed || at.listed
	for _, name := range at.values {
		if !r.unsaved.assigns(name) {
			r.reads.values = append(r.reads.values, name)
		}
	}
}

// assigns reports whether c sets or deletes an attribute.
func (c change) assigns(name string) bool {
	_, assigned := c.values[name]
	return assigned || c.clear
}

// then returns c followed by next.
func (c change) then(next change) change {
	values := map[string]int{}
	for name, value := range c.values {
		values[name] = value
		if next.clear {
			values[name] = 0
		}
	}
	maps.Copy(values, next.values)
	return change{timeouts{cmp.Or(next.idle, c.idle), cmp.Or(next.absolute, c.absolute)}, c.clear || next.clear, values}
}

// exempt returns the part of c that never conflicts.
func (c change) exempt() change {
	exempt := change{timeouts: c.timeouts}
	if value, assigned := c.values[flash]; assigned {
		exempt.values = map[string]int{flash: value}
	}
	return exempt
}

// race is a request's change, and what others have stored since its snapshot.
type race struct {
	*request
	made      change
	stored    []state // under the request's secret, and under its successors
	overtaken bool    // another request has saved since this one did
	strict    bool
	setsFlash bool // even if made leaves that to a login, so that clearing does not delete it
}

func anyName(holds func(name string) bool) bool { return slices.ContainsFunc(names, holds) }

func (x race) latest() state { return x.stored[len(x.stored)-1] }

// own returns an attribute as the handler sees it.
func (x race) own(name string) int { return x.view.rotatedWith(x.made).values[name] }

func (x race) modified(name string) bool { return x.own(name) != x.view.values[name] }

func (x race) read(name string) bool { return slices.Contains(x.reads.values, name) }

func (x race) written(name string) bool {
	assignedBack := x.read(name) && !x.modified(name) && !x.made.clear
	return x.made.assigns(name) && !assignedBack
}

func (x race) changed(name string) bool {
	return slices.ContainsFunc(x.stored, func(s state) bool { return s.values[name] != x.view.values[name] })
}

func (x race) cameOrWent(name string) bool {
	return slices.ContainsFunc(x.stored, func(s state) bool { return s.has(name) != x.view.has(name) })
}

// merges reports whether the save is case 1.
func (x race) merges() bool {
	if x.reads.user && x.stored[0].user != x.latest().user {
		return false
	}
	if x.reads.listed && anyName(x.cameOrWent) {
		return false
	}
	return !anyName(func(name string) bool {
		return x.changed(name) && (x.read(name) || x.overtaken || (x.strict && x.written(name)))
	})
}

// wins reports whether the save is case 2.
func (x race) wins() bool {
	missed := anyName(func(name string) bool { return x.changed(name) && !x.written(name) })
	return !missed && !x.undoesRemoval(x.latest())
}

// outranksPages reports whether the save wins because only pages have overtaken it, and it cannot be dropped.
func (x race) outranksPages(k kind) bool {
	onlyPages := x.secret.viewed != 0 && x.secret.viewed <= x.revision
	return x.asksForTurns() && onlyPages && !x.mayDrop(k) && !x.undoesRemoval(x.latest())
}

func (x race) undoesRemoval(in state) bool {
	return anyName(func(name string) bool {
		return x.changed(name) && x.view.has(name) && !in.has(name) && x.own(name) != 0
	})
}

// asksForTurns reports whether the changes of r are protected. The handlers that use the HTTP API name no action.
func (r *request) asksForTurns() bool { return !r.remote && r.kind == action }

// undoesAction reports whether a win would replace a protected change with a value that depends on an older one.
func (x race) undoesAction() bool {
	return x.revision < x.secret.acted && anyName(func(name string) bool {
		stored := x.stored[0].values[name]
		return stored != x.view.values[name] && x.read(name) && (stored != x.own(name) || x.counts(name))
	})
}

// losesChange reports whether the request has a change that no other has stored.
func (x race) losesChange() bool {
	return anyName(func(name string) bool {
		return x.modified(name) && (x.latest().values[name] != x.own(name) || x.counts(name))
	})
}

// counts reports whether two actions that have set an attribute to the same value may each have added one to it.
func (x race) counts(name string) bool {
	followsAction := x.asksForTurns() && x.revision < x.secret.acted
	return followsAction && x.read(name) && x.view.has(name) && x.own(name) != 0
}

// mayDrop reports whether one of the two exceptions to case 3 applies.
func (x race) mayDrop(k kind) bool {
	removes := anyName(func(name string) bool { return x.view.has(name) && x.own(name) == 0 && x.latest().has(name) })
	unique := anyName(func(name string) bool { return x.modified(name) && !x.changed(name) })
	if x.asksForTurns() && x.losesChange() {
		return false
	}
	return k == page || (!removes && (k == redirect || !unique))
}

// merged returns the change for case 1. Clearing also deletes what the request has not seen.
func (x race) merged() change {
	unseen := change{values: map[string]int{}}
	for _, s := range x.stored {
		for name := range s.values {
			if x.made.clear && (name != flash || !x.setsFlash) {
				unseen.values[name] = 0
			}
		}
	}
	return unseen.then(x.made)
}

// restored returns the change after which the attributes are the request's own.
func (x race) restored() change {
	c := x.merged()
	for _, name := range names {
		if x.changed(name) {
			c.values[name] = x.own(name)
		}
	}
	return c
}

// outcome is what the rule decides for a save.
type outcome int

const (
	applied outcome = iota
	skipped         // it would change nothing in its own snapshot
	dropped
	refused
)

// overtakenIn reports whether r has saved, and another request has changed s since.
func (r *request) overtakenIn(s *secret) bool { return r.saved != 0 && r.saved != s.revision }

// validate decides on a save, and returns the change to store.
func (m *model) validate(r *request, c change, k kind) (change, outcome) {
	if r.unchecked {
		return c, applied
	}
	setsFlash := c.values[flash] != 0
	if r.secret.ended && r.secret.overwrites(change{values: map[string]int{flash: 0}}) {
		c.values = maps.Clone(c.values)
		delete(c.values, flash) // the save counts as having come before the login, and the last write wins
	}
	x := race{request: r, made: c, overtaken: r.overtakenIn(r.secret.head()), strict: m.strict, setsFlash: setsFlash}
	for s := r.secret; s != nil; s = s.next {
		x.stored = append(x.stored, s.state)
	}
	overwrites := anyName(func(name string) bool { return x.changed(name) && x.written(name) })
	completesLogin := r.completesLogin()
	wins := r.secret.live() && (x.wins() || x.outranksPages(k))
	predatesLock := r.revision < r.secret.locked
	yields := wins && !predatesLock && !completesLogin && x.undoesAction()
	losesToAction := k == action && x.undoesAction() && x.losesChange() // also in a GET's explicit save
	switch {
	case x.merges():
		return x.merged(), applied
	case !anyName(x.modified) && (!m.strict || !overwrites):
		return c.exempt(), skipped
	case m.strict:
		return change{}, refused
	case yields && x.mayDrop(k) && !losesToAction:
		return change{values: c.exempt().values}, dropped
	case yields:
		return change{}, refused
	case wins && !predatesLock, r.secret.live() && completesLogin && !x.undoesRemoval(x.latest()):
		return x.restored(), applied
	case wins && k != page:
		return change{}, refused
	case x.mayDrop(k) && !completesLogin && !losesToAction:
		return change{values: c.exempt().values}, dropped // the timeouts are dropped too
	default:
		return change{}, refused
	}
}

// lose returns the status of a request whose change c has lost to a login or a logout. An action gets refusal.
func (m *model) lose(r *request, c change, k kind, refusal status) status {
	if r.late && refusal == conflict && !r.unchecked && !m.strict {
		sets := anyName(func(name string) bool { return c.values[name] != 0 })
		if sets && r.kind == action {
			return refusal
		}
		return ok
	}
	if k == action || r.unchecked || m.strict || r.completesLogin() || m.holdsLock(r) {
		return refusal
	}
	after := r.view.rotatedWith(c)
	removes := anyName(func(name string) bool { return r.view.has(name) && !after.has(name) })
	goesOn := refusal == conflict || r.secret.live()
	if k == redirect && removes && goesOn {
		return refusal
	}
	return ok
}

// validateLogin decides on a login as user, or on a rotation if that is empty. It returns the change to apply to
// inherited.
func (m *model) validateLogin(r *request, user string, c change, inherited state) (_ change, allowed bool) {
	x := r.raceFrom(c, inherited)
	x.strict = m.strict && r.secret.live()
	if r.unchecked || x.merges() {
		return x.merged(), true
	}
	undoes := x.undoesRemoval(inherited)
	if head := r.secret.head(); head != nil { // of a login that is submitted twice
		undoes = undoes && x.undoesRemoval(head.state)
	}
	newUser := user != "" && user != inherited.user
	return x.restored(), !x.strict && (newUser || !undoes)
}

// validateLogout is like validateLogin for a logout that keeps the session. Nothing refuses it.
func (r *request) validateLogout(c change) change {
	x := r.raceFrom(c, r.secret.state)
	if r.unchecked || x.merges() {
		return x.merged()
	}
	return x.restored()
}

func (r *request) raceFrom(c change, inherited state) race {
	return race{request: r, made: c, stored: []state{inherited}, overtaken: r.overtakenIn(r.secret)}
}
