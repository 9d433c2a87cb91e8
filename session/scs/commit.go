package scs

import (
	"bytes"
	"context"
	"errors"
	"net/http"
	"time"

	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessionhttp"
	"klatch/session"
)

// unknownRoute stands in for the HTTP method and route when a commit's conflict is counted. The real ones are unknown,
// because scs does not pass the HTTP request to its store.
var unknownRoute = races.Route{Framework: races.GoAdapter}

// commit is one call of [Store.CommitCtx].
type commit struct {
	store   *Store
	db      *sessiondb.Manager
	known   loadedSession // the session as this request last loaded or saved it; known.content is nil if it has not
	own     content       // the values and deadline that the request wants to save
	encoded []byte        // the field own in encoded form, as scs has passed it to CommitCtx
	expiry  time.Time
	turns   *sessionhttp.Turns // nil unless the request is an action or GET inside klatch's middleware
}

// create saves a new session. It fails with rules.ErrExists if the token has been used before.
func (c *commit) create(ctx context.Context) error {
	draft, renews, err := c.draft(ctx)
	if err != nil {
		return err
	}
	// A first visit may be a crawler's, so the node shortens its session's idle timeout while space is scarce. Two
	// kinds of new session are not first visits: an import, which runs outside any HTTP request, and the result of
	// RenewToken, which may be a login.
	draft.FirstVisit = ctx.Value(http.ServerContextKey) != nil && !renews
	made, err := c.db.Start(draft)
	if err != nil {
		return err
	}
	_, latest := timeouts(made.Created(), c.expiry, c.own.deadline)
	if err := made.SetTimeouts(session.Never, latest); err != nil {
		return err
	}
	made.Set(contentName, sessiondb.Bytes(c.encoded))
	login := sessiondb.Login{User: draft.User, Unnamed: renews && draft.User == "", Secret: draft.Secret}
	if _, err := c.db.Rotate(ctx, made, login); err != nil {
		return err
	}
	c.remember(ctx, made)
	return nil
}

// remember records the commit's values as the request's snapshot, with which the request's next commit is compared.
// saved is the stored session, and must have exactly those values.
func (c *commit) remember(ctx context.Context, saved *sessiondb.Session) {
	c.store.requests.remember(ctx, loadedSession{
		token: c.known.token, content: c.encoded, version: saved.Version(), proof: saved.Proof(),
		user: c.own.user, bound: c.own.user == saved.User(),
	})
}

// draft describes the session to create for a new token. renews reports whether the commit seems to follow RenewToken:
// the request has deleted a session, and the new values have a key in common with that session.
//
// scs's RenewToken deletes the old session, and then creates one with the same values. Suppose that Ann logs out in
// another tab meanwhile: the new session would log her in again. So the draft carries the old session's proof, which
// tells the node which session this request has read. If another request has logged out of that session, the node
// refuses the creation.
func (c *commit) draft(ctx context.Context) (draft sessiondb.Draft, renews bool, err error) {
	draft = sessiondb.Draft{Secret: sessiondb.Secret(c.known.token), User: c.own.user}
	previous, found := c.store.requests.lastDeleted(ctx)
	if !found {
		return draft, false, nil
	}
	// Even after Destroy, the handler may remember the user and log her in again. The proof lets the node refuse that
	// login if another request has logged her out.
	if previous.user != "" {
		draft.Proof = previous.proof
	}
	snapshot, err := c.store.decode(previous.content)
	if err != nil || !c.own.sharesKeyWith(snapshot) {
		return draft, false, err
	}
	draft.Proof = previous.proof
	if c.own.user == previous.user && !previous.bound {
		// The old values name a user, say Ann, but the node has not recorded the old session as Ann's; see Store.load.
		// So the proof does not show that this request has read Ann from the session. If a login names a user whom the
		// proof does not show, the node assumes a fresh password check, and allows the login even if another request
		// has just logged out. So leave the name out: the node checks every unnamed login for such a logout.
		draft.User = ""
	}
	// Link the old token to the new session, so that a request in flight with the old token can still renew or destroy
	// the session. A commit that neither keeps a user logged in nor keeps all old values may be a logout, and gets no
	// link.
	keepsUser := c.own.user != "" && c.own.user == previous.user
	if keepsUser || c.own.includes(snapshot) {
		draft.Replaces = idOf(previous.token)
	}
	return draft, true, c.validateRenewal(previous)
}

// validateRenewal checks the commit after RenewToken for conflicts with what other requests had saved under the old
// token. DeleteCtx could not check that when it deleted the old session: it cannot tell RenewToken from Destroy, and a
// conflict must never make Destroy fail.
func (c *commit) validateRenewal(previous loadedSession) error {
	if previous.last == nil {
		return nil
	}
	result, err := c.validateTransition(previous, previous.last)
	c.db.Reports.NoteConflict(unknownRoute, &result, err)
	return err
}

// validateTransition checks a commit that renews the token or changes the user for conflicts with other requests. known
// is the session as this request has loaded it, and last is the stored session that the commit replaces.
func (c *commit) validateTransition(known loadedSession, last *sessiondb.Session) (rules.Result, error) {
	stored, _ := last.Get(contentName)
	if known.content == nil || bytes.Equal(stored.Data, known.content) {
		return rules.Result{}, nil
	}
	snapshot, err := c.store.decode(known.content)
	if err != nil {
		return rules.Result{}, err
	}
	latest, err := c.store.decode(stored.Data)
	if err != nil {
		return rules.Result{}, err
	}
	save := rules.DecodedSave{
		Snapshot: snapshot.values, Own: c.own.values, Latest: latest.values, Version: last.Version(),
		Rotates: true, OwnUser: c.own.user, LatestUser: latest.user,
		Response: rules.Response{Route: unknownRoute},
	}
	submittedTwice := last.ID() != idOf(known.token) // another request has renewed the same token
	if submittedTwice {
		// Ignore session.conflict=strict, so that a login form that is submitted twice works. The commit can then
		// conflict only by restoring a value that another request has removed.
		save.Conflict = rules.Merge
	}
	_, result, err := c.db.Rules().ValidateDecoded(save)
	if submittedTwice {
		return rules.Result{}, err
	}
	return result, err
}

// refusedError is the error of a commit that has lost a race. If the request is a GET or HEAD, it should be served
// without its changes instead of failing. But scs shows the HTTP request only to ErrorFunc, not to its store. So
// ErrorFunc calls repeat, which tries the commit again with the request's method and status.
type refusedError struct {
	error
	repeat func(rules.Response) error
}

func (e *refusedError) Unwrap() error { return e.error }

// save saves an existing session, and counts any conflict once.
func (c *commit) save(ctx context.Context) error {
	result, err := c.trySave(ctx, rules.Response{Route: unknownRoute})
	if _, lost := errors.AsType[*rules.RaceError](err); !lost {
		c.db.Reports.NoteConflict(unknownRoute, &result, err)
		return err
	}
	c.turns.Failed(idOf(c.known.token), err)
	// The conflict is counted when ErrorFunc repeats the commit, or else when the request ends.
	cancelCount := context.AfterFunc(ctx, func() { c.db.Reports.NoteConflict(unknownRoute, &result, err) })
	return &refusedError{err, func(response rules.Response) error {
		result, err := c.trySave(ctx, response)
		if cancelCount() {
			c.db.Reports.NoteConflict(response.Route, &result, err)
		}
		return err
	}}
}

// lose returns the error for a commit that cannot be saved, because its session has ended or has a new user. If the
// request has loaded the session, the error also says whether the request must fail, or may be served without its
// changes.
func (c *commit) lose(response rules.Response, cause error) error {
	if c.known.content == nil { // the request has not loaded the session with FindCtx, as inside Iterate
		return cause
	}
	snapshot, err := c.store.decode(c.known.content)
	if err != nil {
		return err
	}
	_, _, err = c.db.Rules().ValidateDecoded(rules.DecodedSave{
		Snapshot: snapshot.values, Own: c.own.values, Response: response, Lost: cause,
	})
	return err
}

// trySave saves an existing session. After a success, it updates the request's snapshot, with which the request's next
// commit is compared.
func (c *commit) trySave(ctx context.Context, response rules.Response) (rules.Result, error) {
	var result applied
	apply := func(current *sessiondb.Session) (err error) {
		result, err = c.apply(current, response)
		return err
	}
	saved, err := update(ctx, c.db, idOf(c.known.token), c.known.proof, c.isRealAction(), apply)
	switch {
	case errors.Is(err, session.ErrGone) && c.changesNothing():
		return rules.Result{}, errNothingLost
	case errors.Is(err, session.ErrGone):
		return rules.Result{}, c.lose(response, err)
	case err != nil:
		return rules.Result{}, err
	case result.refusal != nil:
		return rules.Result{}, result.refusal
	}
	c.turns.Saved(c.db, saved, rules.Response{Route: unknownRoute}, false)
	if result.current {
		c.known.version = saved.Version()
	}
	c.known.content = result.snapshot
	c.known.user = c.own.user
	c.store.requests.remember(ctx, c.known)
	return result.Result, nil
}

// isRealAction reports whether the commit is an action's, and changes more than stamps and independent values. The node
// cannot tell, because it sees all values as one opaque attribute.
func (c *commit) isRealAction() bool {
	if !c.turns.IsAction() || c.known.content == nil || bytes.Equal(c.known.content, c.encoded) {
		return false
	}
	snapshot, err := c.store.decode(c.known.content)
	return err != nil || c.db.Rules().ChangesReally(snapshot.values, c.own.values)
}

func (c *commit) changesNothing() bool {
	if c.known.content == nil {
		return false
	}
	snapshot, err := c.store.decode(c.known.content)
	return err == nil && c.own.equal(snapshot)
}

// applied is the result of commit.apply.
type applied struct {
	rules.Result
	// snapshot is the request's snapshot after this commit: the encoded values that it has loaded, plus its saved
	// changes. The request's next commit is compared with it.
	snapshot []byte
	current  bool // the stored session has exactly that snapshot
	// refusal is set if the commit has lost a race. apply does not return it as an error, because the node would count
	// the conflict at once, although ErrorFunc may still repeat the commit with another result; see commit.save.
	refusal error
}

// apply writes the commit's values into current, the latest stored version of the session. If another request has
// changed the values since this request loaded them, the rule for concurrent requests decides which keys are written,
// or refuses the commit.
func (c *commit) apply(current *sessiondb.Session, response rules.Response) (applied, error) {
	stored, _ := current.Get(contentName)
	contended := c.known.content != nil && !bytes.Equal(c.known.content, stored.Data)
	latest, err := c.store.decode(stored.Data)
	if err != nil {
		return applied{}, err
	}
	if !contended {
		return applied{snapshot: c.encoded, current: true}, c.write(current, latest, c.own)
	}
	snapshot, err := c.store.decode(c.known.content)
	if err != nil {
		return applied{}, err
	}
	var result applied
	var keys []string
	keys, result.Result, result.refusal = c.db.Rules().ValidateDecoded(rules.DecodedSave{
		Snapshot: snapshot.values, Own: c.own.values, Latest: latest.values, Version: current.Version(),
		Response: response, Action: c.turns.IsAction(), InTurn: c.turns.InTurn(current.ID()),
		AfterAction: current.ChangedByActionSince(c.known.version),
	})
	if result.refusal != nil {
		return result, nil //nolint:nilerr // see applied.refusal
	}
	next := latest.with(keys, c.own)
	if result.Outcome != rules.Dropped && !c.own.deadline.Equal(snapshot.deadline) {
		next.deadline = c.own.deadline
		snapshot.deadline = c.own.deadline
	}
	result.snapshot, err = c.store.encode(snapshot.with(keys, c.own)) // dropped changes remain unsaved
	if err != nil {
		return applied{}, err
	}
	return result, c.write(current, latest, next)
}

// write replaces latest, the content of current, with next.
func (c *commit) write(current *sessiondb.Session, latest, next content) error {
	if !next.equal(latest) {
		b, err := c.store.encode(next)
		if err != nil {
			return err
		}
		current.Set(contentName, sessiondb.Bytes(b))
	}
	if !next.deadline.Equal(c.own.deadline) {
		return nil // a concurrent request changed the deadline and set the timeout to match
	}
	return setExpiry(current, c.expiry, next.deadline)
}
