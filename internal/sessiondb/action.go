package sessiondb

import (
	"context"
	"errors"
	"slices"
	"time"

	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// attributeWise has the frameworks whose applications rely on requests changing different attributes at once.
var attributeWise = []string{"tomcat", "spring-boot", "webflux", races.Go}

// Action is a web request that takes its session's turn; see package actions. Its saves must set Request.Action. It is
// not safe for concurrent use.
type Action struct {
	m      *Manager
	turn   *actions.Action
	secret Secret
}

// Action returns the action with the given ID, method and path on the session of a secret. The ID must differ between
// the requests of a session. ticket is the result of [Action.Ticket] after an earlier call of the request, if any.
func (m *Manager) Action(id string, secret Secret, route races.Route, ticket string) *Action {
	turn := actions.New(actions.Request{
		ID: id, Tenant: m.tenant, Application: m.application.Name(), Session: secret.ID(),
		Method: route.Method, Path: route.Path,
	})
	turn.Owner = ticket
	return &Action{m, turn, secret}
}

// Ticket names the node at which the action holds its turn. It is empty if the action holds none.
func (a *Action) Ticket() string { return a.turn.Owner }

// Take requests the turn of an action that has loaded s, and reports whether another action has it. If not, and a
// recent holder has saved a later version than that of s, Take returns that version, which the action must load.
//
// sticky means that a load balancer routes the request by [Session.Route].
func (a *Action) Take(ctx context.Context, s *Session, sticky bool) (busy bool, newer proto.Version) {
	if a.m.settings.NoTurns || !s.isCurrent() {
		return false, 0
	}
	taken := a.m.turns.Take(ctx, a.turn, a.affinity(s, sticky), false)
	if taken.Busy || taken.Version <= s.Version() {
		return taken.Busy, 0
	}
	return false, taken.Version
}

// Wait waits for the turn after Take has found it busy, for up to [actions.MaxWait]. The action must then load its
// session again, at the returned version or a later one, whether it has got the turn or not.
func (a *Action) Wait(ctx context.Context, s *Session, sticky bool) proto.Version {
	if a.m.settings.NoTurns || !s.isCurrent() {
		return 0
	}
	began := time.Now()
	taken := a.m.turns.Take(ctx, a.turn, a.affinity(s, sticky), true)
	a.m.noteWait(a.m.turns.RouteOf(a.turn), time.Since(began), a.Ticket() != "")
	return taken.Version
}

func (a *Action) affinity(s *Session, sticky bool) actions.Affinity {
	affinity := actions.Affinity{Key: a.secret.Reveal()}
	if sticky {
		affinity.Sticky = s.Route()
	}
	return affinity
}

// Accepts reports whether the action can use the result of its second load. If the session has ended or has a new ID
// or user, the action returns its turn, and goes on with its first load, like any request that overlaps a login.
func (a *Action) Accepts(reloaded *Session, err error) bool {
	if err == nil && reloaded.isCurrent() {
		return true
	}
	a.Return()
	return false
}

// isCurrent reports whether the view shows a live session that its request may change.
func (s *Session) isCurrent() bool {
	return s.Saved() && !s.UnderOldID() && s.view.Access != rules.MayRead
}

// Saved reports a successful save of s on the given route. last means that the request will not save again.
func (a *Action) Saved(s *Session, route races.Route, last bool) {
	result := s.LastSave()
	if result.Repeats {
		a.m.turns.Lost(a.turn)
	}
	real := result.Real
	if len(real.Names) > 0 {
		change := actions.Change{
			Route: route, Attributes: actions.WholeSession, Version: s.Version(), Again: real.Again, Last: last,
		}
		if slices.Contains(attributeWise, route.Framework) {
			change.Attributes = actions.AttributesOf(real.Names)
		}
		a.m.turns.Changed(a.turn, change)
	}
	if last {
		a.Return()
	}
}

// Failed reports the error of a save. The action keeps its turn.
func (a *Action) Failed(err error) {
	if lost, ok := errors.AsType[*rules.RaceError](err); ok && lost.Outcome == rules.Refused && lost.Attribute != "" {
		a.m.turns.Lost(a.turn)
	}
}

// Return ends the action's turn, if it holds one. It does not block.
func (a *Action) Return() { a.m.turns.Return(a.turn) }

// Sticky reports whether the setting session.mode is sticky.
func (m *Manager) Sticky() bool { return m.settings.Sticky }

// ChangedByActionSince reports whether an action has really changed the session after the given version.
func (s *Session) ChangedByActionSince(version proto.Version) bool {
	return s.baseRecord().ActionChange > version
}

// ChangesReally applies [rules.Rules.ChangesReally] with the tenant's settings.
func (m *Manager) ChangesReally(before, after map[string]any) bool {
	return m.rules().ChangesReally(before, after)
}

// Turns returns the turns of all tenants, for the node's lifecycle.
func (m *Manager) Turns() *actions.Turns { return m.turns }
