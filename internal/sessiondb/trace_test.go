package sessiondb

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/sessiondb/rules"
	"klatch/internal/sessiondb/users"
	"klatch/internal/testkit/tracetest"
)

// TestRulesFollowTraces runs the stories in testdata on three nodes. Cookies are named A, B, C and so on, in the order
// in which they are issued. A result is an error, or a session: its cookie, its user in parentheses, and its values.
//
//	given [USER] [NAME=VALUE…]   creates a session
//	check COOKIE                 shows what a new request with the cookie would read
//	wait DURATION
//	logout-all                   the operator logs out everyone
//	strict                       sets session.conflict
//	stop-cleanup                 from now on, only a read gives a revoked session its tombstone
//
// The other commands start with the name of a request and a colon. Consecutive requests go to different nodes. Before
// the command, ?NAME reads an attribute, ? lists the names, NAME=VALUE sets one, -NAME deletes it, and +NAME adds one.
// The result of a save begins with its outcome, if it was in conflict. So does an error that lets the response stand.
//
//	start                        the request begins without a cookie
//	read COOKIE                  the request begins, and the application reads its session
//	open COOKIE                  the same, but the application sees nothing, as when its first API call is a rotation
//	login [USER] [automatic]     a login with a new secret; without USER, an unnamed one
//	bind USER [keep-secret]      a login in place
//	revoke USER                  "log out everywhere"
//	GET STATUS | POST STATUS     the save before a response
//	ACTION STATUS                the same for a POST that asks for turns, but has not waited for its own
//	relock METHOD                the request takes the lock, as Go's Lock does
//	pop NAME
//	save | rotate | unbind | logout | lock | clear
func TestRulesFollowTraces(t *testing.T) {
	tracetest.Each(t, func(t *testing.T, trace tracetest.Trace) {
		onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
			s := &story{nodes: n, requests: map[string]*storyRequest{}}
			trace.Run(t, s.execute)
		})
	})
}

// story is the state of one trace.
type story struct {
	*nodes
	cookies  []Secret // A, B, C and so on
	requests map[string]*storyRequest
}

// storyRequest is a request in flight.
type storyRequest struct {
	node *Manager
	view *Session
}

// storyCommand is a parsed line of a trace.
type storyCommand struct {
	request, verb, argument string
	keepSecret, automatic   bool
	values                  map[string]Value
	accesses                []string // the words that begin with ?, - or +
}

func parseStoryCommand(t *testing.T, words []string) storyCommand {
	c := storyCommand{values: map[string]Value{}}
	if name, ok := strings.CutSuffix(words[0], ":"); ok {
		c.request = name
		words = words[1:]
	}
	c.verb = words[0]
	for _, word := range words[1:] {
		switch name, value, isValue := strings.Cut(word, "="); {
		case strings.ContainsAny(word[:1], "?-+"):
			c.accesses = append(c.accesses, word)
		case isValue && json.Valid([]byte(value)):
			c.values[name] = JSON([]byte(value))
		case isValue:
			c.values[name] = Bytes([]byte(value))
		case word == "keep-secret":
			c.keepSecret = true
		case word == "automatic":
			c.automatic = true
		case c.argument == "":
			c.argument = word
		default:
			t.Fatalf("too many arguments in %q", words)
		}
	}
	return c
}

// applyTo makes the command's reads and writes.
func (c storyCommand) applyTo(view *Session) {
	for _, word := range c.accesses {
		switch name := word[1:]; {
		case word == "?":
			view.ReadKeys()
		case word[0] == '?':
			view.Read(name)
		case word[0] == '-':
			view.Delete(name)
		default:
			view.Add(name, 1)
		}
	}
	for name, value := range c.values {
		view.Set(name, value)
	}
}

func (s *story) execute(words []string) string {
	time.Sleep(time.Millisecond) // so that the clocks of all nodes agree on the order of the commands
	defer synctest.Wait()
	c := parseStoryCommand(s.t, words)
	if c.request == "" {
		return s.describe(s.runOnCluster(c))
	}
	if r := s.requests[c.request]; r != nil {
		return s.describe(s.runInRequest(r, c))
	}
	node := s.all[len(s.requests)%len(s.all)]
	view, err := s.beginRequest(node, c)
	s.requests[c.request] = &storyRequest{node, view}
	c.applyTo(view)
	return s.describe(view, err)
}

func (s *story) runOnCluster(c storyCommand) (_ *Session, err error) {
	ctx, node := s.t.Context(), s.all[0]
	switch c.verb {
	case "given":
		return node.Create(ctx, Draft{User: c.argument, Attributes: c.values})
	case "check":
		return node.LoadCookie(ctx, new(Session), s.cookie(c.argument), LoadOptions{})
	case "wait":
		duration, err := time.ParseDuration(c.argument)
		if err != nil {
			s.t.Fatal(err)
		}
		time.Sleep(duration)
	case "logout-all":
		_, err = logoutall.Of(node.Scope).LogoutAll(ctx)
	case "strict":
		for _, m := range s.all {
			m.Settings.Conflict = rules.Strict
		}
	case "stop-cleanup":
		for _, m := range s.all {
			m.Sessions.Cleanups.Close()
		}
	default:
		s.t.Fatalf("unknown command %q", c.verb)
	}
	return nil, err
}

func (s *story) beginRequest(node *Manager, c storyCommand) (view *Session, err error) {
	switch c.verb {
	case "start":
		view, err = node.Start(Draft{})
	case "open":
		view, err = node.Open(s.t.Context(), s.cookie(c.argument), LoadOptions{})
	case "read":
		cookie := s.cookie(c.argument)
		view, err = node.LoadCookie(s.t.Context(), new(Session), cookie, LoadOptions{})
		if errors.Is(err, rules.ErrNotFound) {
			view, err = node.Start(Draft{Replaces: cookie.Secret.ID()})
		}
	default:
		s.t.Fatalf("request %s cannot begin with %q", c.request, c.verb)
	}
	return view, err
}

func (s *story) runInRequest(r *storyRequest, c storyCommand) (_ *Session, err error) {
	ctx := s.t.Context()
	c.applyTo(r.view)
	switch c.verb {
	case "GET", "POST":
		status, _ := strconv.Atoi(c.argument)
		err = r.node.Commit(ctx, r.view, Request{Response: respond(c.verb, status), Release: true})
	case "ACTION":
		status, _ := strconv.Atoi(c.argument)
		err = r.node.Commit(ctx, r.view, Request{Response: respond("POST", status), Action: true, Release: true})
	case "relock":
		_, err = r.node.Lock(ctx, r.view, respond(c.argument, 200))
	case "pop":
		found, err := r.node.Pop(ctx, r.view, c.argument, respond("", 0), func(Value) error { return nil })
		if !found {
			return nil, cmp.Or(err, rules.ErrNotFound)
		}
	case "clear":
		r.view.Replace(nil)
	case "save":
		err = r.node.Commit(ctx, r.view, Request{})
	case "login":
		_, err = r.node.Rotate(ctx, r.view, Login{User: c.argument, Unnamed: c.argument == "", Automatic: c.automatic})
	case "rotate":
		_, err = r.node.Rotate(ctx, r.view, Login{})
	case "bind":
		_, err = r.node.SetUser(ctx, r.view, Login{User: c.argument, KeepSecret: c.keepSecret})
	case "unbind":
		_, err = r.node.SetUser(ctx, r.view, Login{Unbind: true})
	case "logout":
		_, err = r.node.DeleteWith(ctx, r.view.ID(), rules.DeleteOptions{Proof: r.view.Proof()})
		return nil, err
	case "revoke":
		_, err = users.Of(r.node.Scope).LogoutUserFor(ctx, c.argument, r.view.Proof())
		return nil, err
	case "lock":
		_, _, err = r.node.AcquireForClient(ctx, r.view.ID(), locks.Options{})
		return nil, err
	default:
		s.t.Fatalf("unknown command %q in request %s", c.verb, c.request)
	}
	return r.view, err
}

func (s *story) cookie(name string) Token { return Token{Secret: s.cookies[name[0]-'A']} }

// describe returns the result of a command, and names the view's cookie if that is new.
func (s *story) describe(view *Session, err error) string {
	switch {
	case rules.ResponseStands(err):
		lost, _ := errors.AsType[*rules.RaceError](err)
		return lost.Outcome.String() + " " + errorName(err)
	case err != nil:
		return errorName(err)
	case view == nil:
		return "ok"
	case view.Hidden():
		return strings.Join(append([]string{"hidden"}, view.Keys()...), " ")
	case !view.Saved():
		return "no session"
	}
	secret := view.Token().Secret
	if !slices.Contains(s.cookies, secret) {
		s.cookies = append(s.cookies, secret)
	}
	words := []string{string(rune('A' + slices.Index(s.cookies, secret)))}
	if outcome := view.LastSave().Outcome; outcome != rules.Saved {
		words = slices.Insert(words, 0, outcome.String())
	}
	if user := view.User(); user != "" {
		words = append(words, "("+user+")")
	}
	for name, value := range view.All() {
		words = append(words, name+"="+string(value.Data))
	}
	return strings.Join(words, " ")
}

// errorName returns the name of the most specific error that err wraps.
func errorName(err error) string {
	for _, known := range []struct {
		name string
		err  error
	}{
		{"ErrReplaced", rules.ErrReplaced}, {"ErrLoggedOut", rules.ErrLoggedOut}, {"ErrGone", rules.ErrGone},
		{"ErrNotFresh", rules.ErrNotFresh}, {"ErrConflict", rules.ErrConflict},
		{"ErrNotFound", rules.ErrNotFound}, {"ErrLocked", rules.ErrLocked},
	} {
		if errors.Is(err, known.err) {
			return known.name
		}
	}
	return err.Error()
}
