// Package turns lets a web request take the turn of its session, and teaches package actions what the request changed.
package turns

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// incidental matches the attributes that an ordinary page sets before it redirects to a login.
var incidental = regexp.MustCompile(`(?i)next|return|redirect|saved|url|[cx]srf|message|flash`)

// Action is a web request that may take its session's turn; see package actions. Unless it is a link, its saves must
// set Request.Action. It is not safe for concurrent use.
type Action struct {
	db     *sessiondb.Manager
	turn   *actions.Action
	secret sessiondb.Secret
	exempt bool
}

// New returns the action of a request on the session of a secret. It ignores the request's tenant, application and
// session. ticket is the result of [Action.Ticket] after an earlier call of the request, if any.
func New(db *sessiondb.Manager, request actions.Request, secret sessiondb.Secret, ticket string) *Action {
	request.Tenant, request.Application, request.Session = db.Tenant, db.Application.Name(), secret.ID()
	turn := actions.New(request)
	turn.Owner = ticket
	return &Action{db, turn, secret, db.Settings.NoTurns || db.Settings.NoWait.Match(request.Method, request.Path)}
}

// IsLink reports whether the request is a GET.
func (a *Action) IsLink() bool { return a.turn.IsLink() }

// Ticket names the node at which the action holds its turn. It is empty if the action holds none.
func (a *Action) Ticket() string { return a.turn.Owner }

// Take requests the turn of an action that has loaded s, and reports whether another action has it. If not, and a
// recent holder has saved a later version than that of s, Take returns that version, which the action must load.
//
// sticky means that a load balancer routes the request by [sessiondb.Session.Route].
func (a *Action) Take(ctx context.Context, s *sessiondb.Session, sticky bool) (busy bool, newer proto.Version) {
	if a.exempt || !s.IsCurrent() {
		return false, 0
	}
	taken := a.db.Turns.Take(ctx, a.turn, a.affinity(s, sticky), false)
	if taken.Busy || taken.Version <= s.Version() {
		return taken.Busy, 0
	}
	return false, taken.Version
}

// Wait waits for the turn after Take has found it busy, for up to [actions.MaxWait]. The action must then load its
// session again, at the returned version or a later one, whether it has got the turn or not. If it is still busy, the
// queue is moving, and the action may wait again.
func (a *Action) Wait(ctx context.Context, s *sessiondb.Session, sticky bool) (busy bool, newer proto.Version) {
	if a.exempt || !s.IsCurrent() {
		return false, 0
	}
	began := time.Now()
	taken := a.db.Turns.Take(ctx, a.turn, a.affinity(s, sticky), true)
	a.db.Reports.NoteWait(taken, time.Since(began), a.Ticket() != "")
	return taken.Busy, taken.Version
}

func (a *Action) affinity(s *sessiondb.Session, sticky bool) actions.Affinity {
	affinity := actions.Affinity{Key: a.secret.Reveal()}
	if sticky {
		affinity.Sticky = s.Route()
	}
	return affinity
}

// Accepts reports whether the action can use the result of its second load. If the session has ended or has a new ID
// or user, the action returns its turn, and goes on with its first load, like any request that overlaps a login.
func (a *Action) Accepts(reloaded *sessiondb.Session, err error) bool {
	if err == nil && reloaded.IsCurrent() {
		return true
	}
	a.Return("")
	return false
}

// ShowsLink reports whether the last save of s, by a GET with the given response, shows that its route should take
// turns: it has changed the session and redirects, or has collided with another page.
func ShowsLink(s *sessiondb.Session, response rules.Response) bool {
	return s.LastSave().Collision != nil || redirects(s, response)
}

func redirects(s *sessiondb.Session, response rules.Response) bool {
	deliberate := func(name string) bool { return !incidental.MatchString(name) }
	isKnown := response.Framework != races.GoAdapter // which only presumes its response
	return isKnown && response.Redirects() && slices.ContainsFunc(s.LastSave().Real.Names, deliberate)
}

// InTurn returns the value of Request.InTurn for the action's saves.
func (a *Action) InTurn() bool { return !a.IsLink() && !a.exempt && a.db.Turns.Expects(a.turn) }

// Saved reports a successful save of s. last means that the request will not save again.
func (a *Action) Saved(s *sessiondb.Session, response rules.Response, last bool) {
	result := s.LastSave()
	real := result.Real
	var collided actions.Attributes
	if a.IsLink() && result.Collision != nil { // its change may have been dropped
		collided = actions.AttributesOf(*result.Collision)
		real.Names = append(slices.Clip(real.Names), *result.Collision)
		real.Reads.Names = append(slices.Clip(real.Reads.Names), *result.Collision)
	}
	if len(real.Names) > 0 {
		use := actions.Use{Reads: actions.WholeSession, Writes: actions.AttributesOf(real.Names...)}
		if reads := real.Reads; !reads.Listed && !reads.All && !reads.Unknown {
			use.Reads = actions.AttributesOf(reads.Names...)
		}
		a.db.Turns.Changed(a.turn, actions.Change{
			Pattern: response.Path, Use: use, Version: s.Version(), Again: real.Again, Last: last,
			Redirects: redirects(s, response), Updated: actions.AttributesOf(real.Updated...), Collided: collided,
		})
	}
	if last {
		a.Return(response.Path)
	}
}

// Failed reports the error of a save. The action keeps its turn.
func (a *Action) Failed(err error) {
	if conflict, ok := errors.AsType[*rules.ConflictError](err); ok && conflict.Attribute != "" && !a.IsLink() {
		a.db.Turns.Lost(a.turn, conflict.Attribute)
	}
}

// Return ends the action's turn, if it holds one. It does not block. pattern is the framework's route, if known.
func (a *Action) Return(pattern string) { a.db.Turns.Return(a.turn, pattern) }
