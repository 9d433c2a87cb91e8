package modeltest

import (
	"slices"
	"testing"
	"time"
)

// These scenarios have revealed bugs, and most are too rare for the default number of seeds.
func TestRareScenariosAgreeWithTheModel(t *testing.T) {
	start := func(request int, through entry) step {
		return step{op: begin, request: request, browser: browsers[0], entry: through, node: request % 2}
	}
	startReader := func(request int, through entry) step {
		s := start(request, through)
		s.looks = everything
		return s
	}
	do := func(request int, o op) step { return step{op: o, request: request} }
	write := func(request int, o op, c change) step { return step{op: o, request: request, change: c} }
	logIn := func(request int, c change) step { return step{op: login, request: request, user: "ann", change: c} }
	set := func(name string) change { return change{values: map[string]int{name: 1}} }
	logoutUser := step{op: revoke, request: 2, user: "ann"}
	var nothing change

	loggedIn := []step{start(1, middleware), logIn(1, set("a")), do(1, respond), do(1, deliver)}
	for name, c := range map[string]struct {
		perUser int
		steps   []step
	}{
		"a new session would overwrite the cookie of a login": {2, []step{
			start(2, middleware), logoutUser, start(3, middleware), do(3, load), start(4, plainAPI),
			logIn(2, nothing), write(3, save, set("b")), write(4, save, set("b")),
		}},
		"a repeated login protects what the first has set": {2, []step{
			start(2, middleware), start(3, middleware), start(4, middleware),
			logIn(2, set("b")), logIn(3, nothing), write(4, save, set("b")),
		}},
		"a guest cannot lock with an old secret": {1, []step{
			start(5, plainAPI), do(5, unbind), start(2, plainAPI), start(3, plainAPI), start(4, middleware),
			logIn(2, nothing), do(3, lock), do(4, lock),
		}},
		"the browser keeps the evicted one of two logins": {1, []step{
			start(2, plainAPI), start(3, plainAPI), logIn(2, nothing), logIn(3, nothing),
			do(2, respond), do(2, deliver), start(4, middleware), logIn(4, nothing),
		}},
		"a save clears what was set while it waited": {1, []step{
			start(2, middleware), start(3, middleware),
			do(2, lock), write(3, save, change{clear: true}), write(2, save, set("b")),
		}},
		"a rotation clears what was set while it waited": {1, []step{
			start(2, plainAPI), start(3, plainAPI),
			do(2, lock), write(3, rotate, change{clear: true}), write(2, save, set("b")),
		}},
		"an unbind stops lazy and eager requests alike": {1, []step{
			start(2, middleware), start(3, middleware), do(3, load), start(4, plainAPI),
			do(4, unbind), write(2, save, set("b")), write(3, save, set("b")),
		}},
		"a request that loads after an unbind cannot lock, with or without a later login": {1, []step{
			start(2, middleware), start(3, plainAPI), do(3, unbind), do(2, load), do(2, lock),
			start(4, middleware), logIn(4, nothing), do(2, lock),
		}},
		"a request outlasts an idle timeout that another has shortened": {1, []step{
			start(2, middleware), do(2, load), start(3, plainAPI),
			write(3, respond, change{timeouts: timeouts{idle: time.Second}}), {op: wait, wait: 5 * time.Second},
		}},
		"the retry of a change of user can bind again": {1, []step{
			start(2, clientAPI), do(2, rotate),
			{op: bind, request: 2, user: "bob"}, {op: bind, request: 2, user: "ann"},
		}},
		"a refused login keeps the session that the request has started": {1, []step{
			start(2, middleware), start(3, middleware), do(3, load), logoutUser,
			do(3, logout), write(3, save, set("b")), logIn(3, nothing), do(3, respond),
		}},
		"a second unbind keeps the session, and neither request may undo it": {1, []step{
			start(2, plainAPI), start(3, clientAPI), start(4, middleware), do(2, unbind), do(3, unbind),
			write(2, save, set("b")), write(3, save, set("c")), write(4, save, set("c")),
			logIn(2, nothing), logIn(3, nothing),
		}},
		"a logout counts although another request has unbound the user": {1, []step{
			start(2, plainAPI), start(3, plainAPI), do(2, unbind), do(2, logout), do(3, logout), logIn(2, nothing),
		}},
		"an unbind is final although the login before it has deleted the session": {2, []step{
			start(2, plainAPI), start(3, plainAPI), do(3, logout), logIn(3, nothing), do(3, respond), do(3, deliver),
			start(4, plainAPI), do(4, unbind), logIn(2, nothing),
		}},
		"a login does not continue from another user's snapshot": {1, []step{
			startReader(2, middleware), {op: login, request: 2, user: "bob", change: change{
				timeouts: timeouts{absolute: time.Second}, values: map[string]int{"b": 1},
			}},
			{op: wait, wait: 2 * time.Second}, logIn(2, nothing),
		}},
		"a login after the grace period does not continue from another user's snapshot": {1, []step{
			start(2, plainAPI), do(2, rotate), startReader(3, snapshotAPI),
			{op: wait, wait: grace}, {op: login, request: 3, user: "bob"},
		}},
		"the retry of a login does not take its own place": {1, []step{
			start(2, middleware), do(2, logout), write(2, respond, set("b")), do(2, deliver),
			start(3, middleware), logIn(3, nothing), start(4, snapshotAPI), logIn(4, nothing),
		}},
		"a late login does not copy the values of a locked session": {2, []step{
			start(2, middleware), do(2, logout), write(2, respond, set("b")), do(2, deliver),
			start(3, middleware), logIn(3, nothing), do(3, respond), start(4, middleware), do(3, deliver),
			start(5, plainAPI), do(5, lock), logIn(4, nothing),
		}},
		"a logout link is refused rather than dropped": {1, []step{
			{op: begin, request: 2, browser: browsers[0], entry: middleware, kind: redirect, looks: everything},
			do(2, load), start(3, middleware), write(3, save, set("b")),
			write(2, respond, change{values: map[string]int{"a": 0}}),
		}},
		"a login clears a revoked session": {1, []step{
			start(2, middleware), logoutUser, logIn(2, change{clear: true}),
		}},
		"a login keeps nothing of a revoked session after a logout of all": {1, []step{
			start(2, middleware), logoutUser, {op: logoutAll}, logIn(2, nothing),
		}},
		"a deadline in the past makes no request late": {1, []step{
			{op: wait, wait: 5 * time.Second}, start(2, middleware), start(3, middleware),
			write(2, save, change{timeouts: timeouts{absolute: time.Second}}), write(3, save, set("b")),
		}},
	} {
		trace, err := play(t, scenario{
			policy: policy{defaults: timeouts{idle: time.Hour}, perUser: c.perUser, refuse: true},
			steps:  slices.Concat(loggedIn, c.steps, []step{{op: inspect}}),
		})
		if err != nil {
			t.Errorf("%s:\n%s\n%v", name, trace, err)
		}
	}
}

// The request has waited for the lock during a login, so it runs without the lock, and sees no session.
func TestLockedPathCannotSaveUnderAnOldSecret(t *testing.T) {
	start := func(request int) step {
		return step{op: begin, request: request, browser: browsers[0], entry: middleware, looks: everything}
	}
	trace, err := play(t, scenario{
		policy: policy{defaults: timeouts{idle: time.Hour}, perUser: 1}, exclusive: true,
		steps: []step{
			start(1), {op: login, request: 1, user: "ann"}, {op: respond, request: 1}, {op: deliver, request: 1},
			start(2), start(3), {op: login, request: 2, user: "ann"},
			{op: save, request: 3, change: change{values: map[string]int{"a": 1}}},
		},
	})
	if err != nil {
		t.Errorf("%s\n%v", trace, err)
	}
}

// A session that is still stored at the next logout of everyone has ended with the first.
func TestRequestBetweenTwoLogoutsOfAllStartsASession(t *testing.T) {
	start := func(request int) step {
		return step{op: begin, request: request, browser: browsers[0], entry: middleware, node: request % 2}
	}
	set := change{values: map[string]int{"a": 1}}
	trace, err := play(t, scenario{
		policy: policy{defaults: timeouts{idle: time.Hour}, perUser: 1}, noListing: true,
		steps: []step{
			start(1), {op: respond, request: 1, change: set}, {op: deliver, request: 1},
			{op: logoutAll}, start(2), {op: logoutAll}, {op: respond, request: 2, change: set},
		},
	})
	if err != nil {
		t.Errorf("%s\n%v", trace, err)
	}
}
