package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"klatch/internal/http/problem"
	"klatch/internal/record"
	"klatch/internal/sessiondb"
	"klatch/proto"
)

// attributes maps a session's attribute names to their JSON values.
type attributes map[string]json.RawMessage

// UnmarshalJSON implements json.Unmarshaler. It rejects names with unpaired surrogates, which all decode to U+FFFD and
// could make distinct names collide.
func (a *attributes) UnmarshalJSON(text []byte) error {
	if err := json.Unmarshal(text, (*map[string]json.RawMessage)(a)); err != nil {
		return err
	}
	for name := range *a {
		if strings.ContainsRune(name, utf8.RuneError) {
			return fmt.Errorf("attribute name %.64q has a character that is not Unicode", name)
		}
	}
	return nil
}

func (a attributes) values() map[string]sessiondb.Value {
	values := make(map[string]sessiondb.Value, len(a))
	for name, text := range a {
		values[name] = sessiondb.JSON(text)
	}
	return values
}

func (c Call) createSession() error {
	var body struct {
		Attributes attributes `json:"attributes"`
		Idle       duration   `json:"idle"`
		Absolute   duration   `json:"absolute"`
		User       string     `json:"user"`
		Label      string     `json:"label"`
		Remember   bool       `json:"remember"`
	}
	if err := c.ReadJSON(&body); err != nil {
		return err
	}
	s, err := c.Sessions.Create(c.Context(), sessiondb.Draft{
		Attributes: body.Attributes.values(),
		Idle:       time.Duration(body.Idle),
		Absolute:   time.Duration(body.Absolute),
		User:       body.User,
		Label:      body.Label,
	})
	if err != nil {
		return err
	}
	c.Annotate(sessionField(s.ID()), nameField("user", body.User))
	s.Remember(body.Remember)
	c.SetHeader("Location", "/v1/sessions/"+s.ID())
	c.SetETag(s.Version())
	c.setCookie(s)
	// This is the only response that contains the secret.
	return c.writeEncoded(http.StatusCreated, sessionJSON(s, s.Token().Secret))
}

func (c Call) getSession() error {
	load, err := c.loadOptions()
	if err != nil {
		return err
	}
	s, err := c.Sessions.Load(c.Context(), c.PathValue("id"), load)
	if err != nil {
		return err
	}
	if c.notModified(s.Version()) {
		return nil
	}
	return c.writeEncoded(http.StatusOK, sessionJSON(s, ""))
}

func (c Call) patchSession() error {
	var patch attributes
	if err := c.ReadJSON(&patch); err != nil {
		return err
	}
	return c.updateSession(func(s *sessiondb.Session) error {
		held := c.newReservation()
		defer held.Release()
		return patch.mergeInto(s, held)
	})
}

func (c Call) putSession() error {
	var content attributes
	if err := c.ReadJSON(&content); err != nil {
		return err
	}
	return c.updateSession(func(s *sessiondb.Session) error {
		s.Replace(content.values())
		return nil
	})
}

// addToSession atomically increments integer attributes. The increments apply to the latest revision, so concurrent
// updates are not lost.
func (c Call) addToSession() error {
	var body attributes
	if err := c.ReadJSON(&body); err != nil {
		return err
	}
	numbers := make(map[string]int64, len(body))
	for name, text := range body {
		n, err := strconv.ParseInt(string(text), 10, 64)
		if err != nil {
			return problem.BadRequest("%.64q must be a whole number, such as 1 or -1.", name)
		}
		numbers[name] = n
	}
	return c.updateSession(func(s *sessiondb.Session) error {
		for name, n := range numbers {
			s.Add(name, n)
		}
		return nil
	})
}

// appendToSession atomically appends one item to each list named in the body, so concurrent appends are not lost.
func (c Call) appendToSession() error {
	var items attributes
	if err := c.ReadJSON(&items); err != nil {
		return err
	}
	return c.updateSession(func(s *sessiondb.Session) error {
		for name, item := range items {
			s.Append(name, item)
		}
		return nil
	})
}

// updateSession applies change to the session's latest revision, provided that the request's preconditions hold.
func (c Call) updateSession(change func(*sessiondb.Session) error) error {
	if err := c.knownParameters("consistency", "passive", "conflict", "release", "wait"); err != nil {
		return err
	}
	load, err := c.loadOptions()
	if err != nil {
		return err
	}
	commit, err := c.commitOptions()
	if err != nil {
		return err
	}
	commit.Passive = load.Passive
	defer c.allowWait(commit.Wait)()
	s, err := c.Sessions.Update(c.writeContext(), c.PathValue("id"), load, commit, change)
	if err != nil {
		return err
	}
	c.renewCookie(s)
	return c.writeSession(s)
}

func (c Call) deleteSession() error {
	condition, err := c.ifMatch()
	if err != nil {
		return err
	}
	unconfirmed, err := c.Sessions.DeleteIfMatch(c.writeContext(), c.PathValue("id"), condition, "")
	if err != nil {
		return err
	}
	c.SetUnconfirmed(unconfirmed)
	if c.cookie.Secret != "" {
		c.setCookie(nil)
	}
	return c.NoContent()
}

func (c Call) writeSession(s *sessiondb.Session) error {
	c.SetETag(s.Version())
	return c.writeEncoded(http.StatusOK, sessionJSON(s, ""))
}

// loadOptions parses the query parameters and headers of a session read.
func (c Call) loadOptions() (opts sessiondb.LoadOptions, err error) {
	query := c.URL.Query()
	opts.Level, opts.After = c.Consistency, c.cookie.Version
	if level := query.Get("consistency"); level != "" {
		if opts.Level, err = record.ParseLevel(level); err != nil {
			return opts, problem.BadRequest("Query parameter consistency: %v.", err)
		}
	}
	if opts.Passive, err = Flag(query, "passive"); err != nil {
		return opts, err
	}
	if after := c.Header.Get("Klatch-After"); after != "" {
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
func (c Call) commitOptions() (opts sessiondb.CommitOptions, err error) {
	query := c.URL.Query()
	switch query.Get("conflict") {
	case "":
	case "merge":
		opts.Conflict = sessiondb.Merge
	case "strict":
		opts.Conflict = sessiondb.Strict
	default:
		return opts, problem.BadRequest("Query parameter conflict: use merge or strict.")
	}
	if opts.IfMatch, err = c.ifMatch(); err != nil {
		return opts, err
	}
	if opts.Lease, err = c.namedLease(); err != nil {
		return opts, err
	}
	if opts.Release, err = Flag(query, "release"); err != nil {
		return opts, err
	}
	if opts.Release && opts.Lease == 0 {
		return opts, problem.BadRequest("Query parameter release needs the token of your lock in the header %s.",
			leaseHeader)
	}
	if text := query.Get("wait"); text != "" {
		var wait maxWait
		if err := wait.UnmarshalJSON(quoted(text)); err != nil {
			return opts, problem.BadRequest("Query parameter %v.", err)
		}
		opts.Wait = time.Duration(wait)
	}
	return opts, nil
}
