package scs_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"klatch/internal/testkit/pair"
	"klatch/session"
)

// Two requests, a and b, have loaded a session with the key "user".
func TestRenewTokenDoesNotUndoLogout(t *testing.T) {
	app := newApplication(pair.New(t, nil), nil, example)
	sessions := app.managers[0]
	for script, want := range map[string]string{ // the keys under the token of a
		"a:renew a:commit":                              "user",
		"b:destroy a:renew a:commit":                    "",
		"a:renew b:destroy a:commit":                    "",
		"a:renew a:commit b:destroy":                    "",
		"b:destroy a:renew a:put a:commit":              "",
		"b:destroy a:destroy a:put a:commit":            "new",
		"b:destroy b:put b:commit a:renew a:commit":     "",
		"b:renew b:remove b:commit a:renew a:commit":    "",
		"b:renew b:put b:commit a:renew a:put a:commit": "new user", // a login that is submitted twice
	} {
		load := func(token string) context.Context {
			request, end := context.WithCancel(t.Context())
			t.Cleanup(end)
			ctx, err := sessions.Load(request, token)
			if err != nil {
				t.Fatal(err)
			}
			return ctx
		}
		login := load("")
		sessions.Put(login, "user", 1)
		token, _, err := sessions.Commit(login)
		requests := map[string]context.Context{"a": load(token), "b": load(token)}
		for step := range strings.FieldsSeq(script) {
			if err != nil {
				t.Fatalf("%s: before %s: %v", script, step, err)
			}
			switch name, action, _ := strings.Cut(step, ":"); action {
			case "renew":
				err = sessions.RenewToken(requests[name])
			case "destroy":
				err = sessions.Destroy(requests[name])
			case "put":
				sessions.Put(requests[name], "new", 1)
			case "remove":
				sessions.Remove(requests[name], "user")
			case "commit":
				_, _, err = sessions.Commit(requests[name])
			}
		}
		got := strings.Join(sessions.Keys(load(sessions.Token(requests["a"]))), " ")
		if got != want || err != nil && !errors.Is(err, session.ErrLoggedOut) {
			t.Errorf("%s: got the keys %q, %v, want %q", script, got, err, want)
		}
	}
}
