package api

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"klatch/internal/http/problem"
	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
	"klatch/proto"
)

// lockHeader carries the caller's lock token.
const lockHeader = "Klatch-Lock"

// allowWait extends the request's deadline by the lock wait, so that a full requestTimeout remains once the lock is
// acquired.
func (c *Call) allowWait(wait time.Duration) context.CancelFunc {
	wait = cmp.Or(wait, c.sessions.Settings.LeaseWait)
	return c.SetTimeout(requestTimeout + min(max(wait, 0), locks.MaxWait))
}

// acquireLock locks a session on behalf of a client.
func (c Call) acquireLock() error {
	var body struct {
		TTL  duration `json:"ttl"`
		Wait maxWait  `json:"wait"`
	}
	if err := c.readOptionalJSON(&body); err != nil {
		return err
	}
	load, err := c.loadOptions()
	if err != nil {
		return err
	}
	defer c.allowWait(time.Duration(body.Wait))()
	token, s, err := c.sessions.AcquireForClient(c.Context(), c.id, locks.Options{
		TTL: time.Duration(body.TTL), Wait: time.Duration(body.Wait), After: load.After, Proof: load.Proof,
		Passive: load.Passive, ByCookie: load.ByCookie, Lazy: true,
	})
	if err != nil {
		return err
	}
	err = c.reserveSession(s)
	if err == nil && !c.prefersMinimal() {
		err = s.Attributes().Expand() // for the next reads too
	}
	if err != nil || c.Context().Err() != nil { // the client does not get the token, so it cannot release the lock
		ctx, cancel := context.WithTimeout(context.WithoutCancel(c.Context()), requestTimeout)
		defer cancel()
		_ = c.sessions.Locker().Release(ctx, c.id, token) // best effort; the lock has a TTL
		return cmp.Or(err, rules.ErrLocked)
	}
	c.setETag(s.Version())
	c.SetHeader(lockHeader, token.String())
	c.carryCacheCheck()
	return c.writeSession(http.StatusOK, sessionBody{Session: s, lock: token})
}

// renewLock extends a lock's TTL.
func (c Call) renewLock() error {
	var body struct {
		TTL duration `json:"ttl"`
	}
	if err := c.readOptionalJSON(&body); err != nil {
		return err
	}
	token, err := c.requireLock()
	if err != nil {
		return err
	}
	opts := locks.Options{TTL: time.Duration(body.TTL)}
	if opts.Passive, err = boolParameter(c.query, "passive"); err != nil {
		return err
	}
	err = c.sessions.Locker().Renew(c.Context(), c.id, token, opts)
	if err != nil {
		return err
	}
	c.SetHeader(lockHeader, token.String())
	return c.writeJSON(http.StatusOK, map[string]string{"token": token.String()})
}

// releaseLock releases a lock.
func (c Call) releaseLock() error {
	token, err := c.requireLock()
	if err != nil {
		return err
	}
	if err := c.sessions.Locker().Release(c.Context(), c.id, token); err != nil {
		return err
	}
	return c.noContent()
}

// requireLock returns the caller's lock token, or an error if there is none.
func (c Call) requireLock() (proto.Version, error) {
	if c.Request.Header.Get(lockHeader) == "" {
		return 0, problem.BadRequest("Header %s is missing: send the token that you got with the lock.", lockHeader)
	}
	return c.namedLock()
}

// namedLock returns the caller's lock token, or zero if there is none.
func (c Call) namedLock() (proto.Version, error) {
	text := c.Request.Header.Get(lockHeader)
	if text == "" {
		return 0, nil
	}
	token, err := proto.ParseVersion(text)
	if err != nil || token == 0 {
		return 0, problem.BadRequest("Header %s is malformed: send the token that you got with the lock.", lockHeader)
	}
	return token, nil
}
