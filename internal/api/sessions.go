package api

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/tidwall/gjson"
	"github.com/tidwall/pretty"

	"klatch/internal/budget"
	"klatch/internal/http/problem"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/actions"
	"klatch/internal/sessiondb/races"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// attributes maps a session's attribute names to their values, as compact JSON.
type attributes map[string]json.RawMessage

// UnmarshalJSON implements json.Unmarshaler. It rejects names with unpaired surrogates, which all decode to U+FFFD and
// could make distinct names collide.
func (a *attributes) UnmarshalJSON(text []byte) error {
	if !isObject(text) {
		return json.Unmarshal(text, (*map[string]json.RawMessage)(a)) // accepts null, and describes anything else
	}
	*a = attributes{}
	for key, value := range gjson.ParseBytes(text).ForEach { // text is valid, so a fast scan suffices
		var name string
		if json.Unmarshal([]byte(key.Raw), &name) != nil || strings.ContainsRune(name, utf8.RuneError) {
			return fmt.Errorf("attribute name %.64q has a character that is not Unicode", races.MaskName(name))
		}
		(*a)[name] = pretty.UglyInPlace([]byte(value.Raw))
	}
	return nil
}

// readAttributes reads a request body whose members are attributes.
func (c Call) readAttributes() (attributes, error) {
	var a attributes
	if err := c.readLimitedJSON(&a, c.tenant.Sessions.Settings.MaxChangeBytes()); err != nil {
		return nil, err
	}
	if isObject(a["attributes"]) {
		return nil, problem.BadRequest(`Send the attributes themselves, without {"attributes": …} around them. ` +
			`No changes were made. POST /v1/session/save takes this form, and can set an attribute of any name.`)
	}
	return a, nil
}

func (c Call) createSession() error {
	c.cookie, _ = c.parseCookie() // optional
	ch, err := c.readChange()
	if err != nil {
		return err
	}
	if ch.LogoutOthers {
		return problem.BadRequest(`Field "logoutOthers" belongs to POST /v1/session/rotate.`)
	}
	if ch.snapshot != nil && (ch.snapshot.Version != 0 || ch.snapshot.Attributes.Len() > 0) {
		return problem.BadRequest(`A new session's "snapshot" only describes the web request: ` +
			`send the version "0", and no attributes.`)
	}
	if err := c.checkRepeatable(ch); err != nil {
		return err
	}
	draft := sessiondb.Draft{Secret: ch.Secret, Request: ch.request, User: ch.user(), Label: ch.Label}
	draft.Proof = c.Request.Header.Get(proofHeader)
	_, draft.FirstVisit = c.preference("first-visit")
	if c.cookie.Secret != "" {
		draft.Replaces = c.cookie.Secret.ID()
	}
	s, err := c.sessions.Start(draft)
	if err != nil {
		return err
	}
	if err := c.apply(ch, s); err != nil {
		return err
	}
	if draft.User == "" { // a login may overwrite another's cookie
		save := sessiondb.Request{Snapshot: ch.snapshot, Response: ch.response}
		if err := c.sessions.CheckNotReplaced(c.Context(), s, 0, save); err != nil {
			return err
		}
	}
	if err := c.sessions.Commit(c.Context(), s, sessiondb.Request{Response: ch.response}); err != nil {
		return err
	}
	if budget.Excess(s.SavedBytes()-c.held.Bytes()) > 0 { // the session has grown since an earlier attempt created it
		if err := c.reserveReplay(s); err != nil {
			return err
		}
	}
	c.settle(s)
	c.annotate(sessionField(s.ID()), nameField("user", ch.user()))
	s.Remember(ch.Remember != nil && *ch.Remember)
	c.SetHeader("Location", "/v1/sessions/"+s.ID())
	c.setETag(s.Version())
	c.setCookie(s)
	if ch.Secret == "" { // a framework that chooses the secret also sets its own cookie, whatever cookie.secure says
		c.tenant.Policy.ReportPlainHTTP(c.Request)
	}
	// This is the only response body that contains the secret.
	return c.writeSession(http.StatusCreated, sessionBody{Session: s, secret: s.Token().Secret})
}

func (c Call) getSession() error {
	load, err := c.loadOptions()
	if err != nil {
		return err
	}
	a, err := c.action()
	if err != nil {
		return err
	}
	var s *sessiondb.Session
	switch state, _ := c.turn(); {
	case a == nil:
		s, err = c.sessions.Load(c.Context(), c.id, load)
	case state != turnWait:
		s, err = c.loadInTurn(a, load)
	default:
		defer c.allowWait(actions.MaxWait)()
		s = c.loadAfterWait(a, load)
	}
	if err != nil {
		return err
	}
	c.carryCacheCheck()
	if s == nil {
		c.W.WriteHeader(http.StatusNotModified)
		return nil
	}
	err = c.writeLoaded(s)
	if err != nil && a != nil { // a client takes no ticket from an error
		a.Return("")
		c.W.Header().Del(turnHeader)
	}
	return err
}

// writeLoaded responds to a read.
func (c Call) writeLoaded(s *sessiondb.Session) error {
	c.setETag(s.Version())
	if c.clientHas(s.Version()) && !s.UnderOldID() { // a rotation changes the body, but not the version
		c.setProof(s)
		c.W.WriteHeader(http.StatusNotModified)
		return nil
	}
	if err := c.reserveExpanded(s.SavedBytes()); err != nil {
		return err
	}
	return c.writeSession(http.StatusOK, sessionBody{Session: s})
}

// saveSession applies a change atomically. The session itself remembers the Idempotency-Key, so a save is one store
// write.
func (c Call) saveSession() error {
	ch, err := c.readChange()
	if err != nil {
		return err
	}
	if ch.Secret != "" || ch.LogoutOthers || ch.User == nil && (ch.Remember != nil || ch.Label != "") {
		return problem.BadRequest(`A save takes neither "secret" nor "logoutOthers", and "label" and "remember" ` +
			`only with "user". Use POST /v1/session/rotate.`)
	}
	if ch.User != nil {
		return c.login(ch, c.sessions.SetUser)
	}
	ch.wantsPrevious = true
	return c.save(ch)
}

// save applies a change to the session's latest revision, provided that the request's preconditions hold. It serves
// every route that keeps the session's secret and user.
func (c Call) save(ch *change) error {
	load, req, err := c.writeOptions(ch)
	if err != nil {
		return err
	}
	a, err := c.action()
	if err != nil {
		return err
	}
	req.Action = a != nil && !a.IsLink()
	req.InTurn = req.Action && a.InTurn()
	if response := &req.Response; response.Method != "" { // a request names no action for another's session
		plainExpress := response.Framework == "express" && ch.snapshot.Reads.Unknown
		response.Unlockable = plainExpress || (a == nil && c.cookie.Secret != "")
	}
	defer c.allowWait(req.Wait)()
	body := sessionBody{seen: ch.Seen}
	apply := func(s *sessiondb.Session) error {
		if err := c.reserveChange(ch, s); err != nil {
			return err
		}
		if ch.wantsPrevious {
			body.previous = s.Version()
		}
		return c.apply(ch, s)
	}
	body.Session, err = c.sessions.Update(c.writeContext(), c.id, load, req, apply)
	switch {
	case err == nil:
		body.result = ch.result(body.LastSave())
	case errors.Is(err, record.ErrApplied) && req.ID != "": // otherwise applyOnce replays the response
		body.result = ch.result(rules.Repeated())
		body.previous = 0 // other writes may have followed
		body.Session, err = c.loadApplied()
	}
	if a != nil {
		c.savedInTurn(a, ch, body.Session, err)
	}
	if err != nil {
		return err
	}
	if ch.Clear {
		clear(body.seen)
	}
	if body.seen != nil {
		body.seen.update(body.Session, ch.names())
	}
	c.setETag(body.Version())
	return c.writeSaved(body)
}

func (c Call) patchSession() error {
	patch, err := c.readAttributes()
	if err != nil {
		return err
	}
	return c.save(&change{patch: patch})
}

func (c Call) putSession() error {
	content, err := c.readAttributes()
	if err != nil {
		return err
	}
	return c.save(&change{Clear: true, Attributes: content})
}

// addToSession atomically increments integer attributes. The increments apply to the latest revision, so concurrent
// updates are not lost.
func (c Call) addToSession() error {
	body, err := c.readAttributes()
	if err != nil {
		return err
	}
	numbers := make(map[string]int64, len(body))
	for name, text := range body {
		n, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil {
			return problem.BadRequest("%.64q must be a whole number, such as 1 or -1.", races.MaskName(name))
		}
		numbers[name] = n
	}
	return c.save(&change{add: numbers})
}

// appendToSession atomically appends one item to each list named in the body, so concurrent appends are not lost.
func (c Call) appendToSession() error {
	items, err := c.readAttributes()
	if err != nil {
		return err
	}
	return c.save(&change{append: items})
}

func (c Call) deleteSession() error {
	condition, err := c.ifMatch()
	if err != nil {
		return err
	}
	handled, err := boolParameter(c.query, "handled")
	if err != nil {
		return err
	}
	lease, _ := c.namedLock() // not even a malformed token keeps a logout out
	opts := rules.DeleteOptions{
		Proof: c.Request.Header.Get(proofHeader), IfMatch: condition, Handled: handled, Lease: lease,
	}
	deleted, err := c.sessions.DeleteWith(c.writeContext(), c.id, opts)
	if err != nil {
		return err
	}
	if deleted.Receipt != "" {
		c.SetHeader("Klatch-Receipt", deleted.Receipt)
	}
	if deleted.Intact && c.operation == nil { // a replay could not repeat the header
		c.SetHeader("Klatch-Last-Version", deleted.Last.Version().String())
	}
	c.endTurn("")
	c.finishLogout(deleted.Unconfirmed)
	return c.noContent()
}

// finishLogout prepares the response to a call that has ended a session.
func (c Call) finishLogout(unconfirmed []string) {
	c.settle(nil)
	c.setUnconfirmed(unconfirmed)
	if c.cookie.Secret != "" {
		c.setCookie(nil)
	}
}

// writeOptions parses the query parameters and headers of a session write.
func (c Call) writeOptions(ch *change) (sessiondb.LoadOptions, sessiondb.Request, error) {
	load, loadErr := c.loadOptions()
	req, reqErr := c.commitOptions()
	load.Lazy = true
	held, bodyBytes := c.held, c.held.Bytes()
	req.BeforeWait = func() { held.Shrink(bodyBytes) } // undoes reserveChange
	req.Passive = load.Passive
	req.ID = ch.request
	req.Snapshot = ch.snapshot
	req.Response = ch.response
	req.Seen = rules.Digests(ch.Seen)
	return load, req, cmp.Or(loadErr, reqErr)
}

// loadOptions parses the query parameters and headers of a session read.
func (c Call) loadOptions() (opts sessiondb.LoadOptions, err error) {
	opts.Level, opts.After = c.tenant.Consistency, c.cookie.Version
	opts.Proof = c.Request.Header.Get(proofHeader)
	opts.ByCookie = c.cookie.Secret != ""
	if level := c.query.Get("consistency"); level != "" {
		if opts.Level, err = record.ParseLevel(level); err != nil {
			return opts, problem.BadRequest("Query parameter consistency: %v.", err)
		}
	}
	if opts.Passive, err = boolParameter(c.query, "passive"); err != nil {
		return opts, err
	}
	if after := c.Request.Header.Get("Klatch-After"); after != "" {
		version, err := proto.ParseVersion(after)
		if err != nil {
			// Do not echo the value: it may be a cookie, and clients log errors.
			return opts, problem.BadRequest("Header Klatch-After: send a decimal version from an earlier response.")
		}
		opts.After = max(opts.After, version)
	}
	return opts, nil
}

// commitOptions parses a write's preconditions, and what it does about the session's lock.
func (c Call) commitOptions() (opts sessiondb.Request, err error) {
	switch c.query.Get("conflict") {
	case "":
	case "merge":
		opts.Conflict = rules.Merge
	case "strict":
		opts.Conflict = rules.Strict
	default:
		return opts, problem.BadRequest("Query parameter conflict: use merge or strict.")
	}
	if opts.IfMatch, err = c.ifMatch(); err != nil {
		return opts, err
	}
	if opts.Lease, err = c.namedLock(); err != nil {
		return opts, err
	}
	if opts.Release, err = boolParameter(c.query, "release"); err != nil {
		return opts, err
	}
	if opts.Release && opts.Lease == 0 {
		return opts, problem.BadRequest("Query parameter release needs the token of your lock in the header %s.",
			lockHeader)
	}
	if text := c.query.Get("wait"); text != "" {
		var wait maxWait
		if err := wait.UnmarshalJSON(quoted(text)); err != nil {
			return opts, problem.BadRequest("Query parameter %v.", err)
		}
		opts.Wait = time.Duration(wait)
	}
	return opts, nil
}
