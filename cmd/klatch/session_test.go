package main

import (
	"strings"
	"testing"

	"klatch/internal/cli"
	"klatch/session"
)

func TestSessionGetAcceptsLeadingHyphen(t *testing.T) {
	const id = "-yNw31ZyYO7req6kruWb18yKxWs"
	for _, args := range [][]string{{id}, {id, "-o", "json"}, {"--", id}, {id[:12]}} {
		_, err := run(t, append([]string{"session", "get", "--admin", "http://127.0.0.1:1"}, args...)...)
		if err == nil || !strings.Contains(err.Error(), "no node is listening") {
			t.Errorf("session get %v = %v, want a connection error", args, err)
		}
	}
}

func TestSessionDeleteReportsWhatItDid(t *testing.T) {
	node, admin := openAdmin(t)
	for _, form := range []string{"ID", "cookie", "named cookie", "secret", "truncated ID", "user"} {
		s, cookie, err := node.Sessions().Create(t.Context(), session.Draft{User: "ann"})
		if err != nil {
			t.Fatal(err)
		}
		secret, _, _ := strings.Cut(cookie, "~")
		arg := map[string]string{
			"ID": s.ID(), "cookie": cookie, "named cookie": "sid=" + cookie, "secret": secret,
			"truncated ID": s.ID()[:11], "user": "ann",
		}[form]
		valid := form != "truncated ID" && form != "user"
		for _, want := range []string{"deleted\n", "no such session"} {
			out, err := run(t, "session", "delete", "--admin", admin, "--", arg)
			if (err == nil) != valid || strings.Contains(out, want) != valid {
				t.Errorf("session delete by %s = %q, %v, want success and %q: %t", form, out, err, want, valid)
			}
		}
		_, err = run(t, "session", "get", "--admin", admin, "--", s.ID())
		if cli.IsProblem(err, "session-gone") != valid {
			t.Errorf("session get after a delete by %s = %v, want gone: %t", form, err, valid)
		}
	}
}

func TestSessionCommandsAcceptTheShortIDOfTheConsole(t *testing.T) {
	node, admin := openAdmin(t)
	var id string
	for range 10 {
		s, _, err := node.Sessions().Create(t.Context(), session.Draft{})
		if err != nil {
			t.Fatal(err)
		}
		id = s.ID()
		wantWords(t, mustRun(t, "session", "get", "--admin", admin, "--", id[:12]+"…"), id)
	}
	wantWords(t, mustRun(t, "session", "delete", "--admin", admin, "--", id[:12]), "deleted")
	if out, err := run(t, "session", "delete", "--admin", admin, "--", id[:12]); err == nil {
		t.Errorf("session delete with a short ID that matches nothing = %q, want an error", out)
	}
}

func TestStatusCountsSessionsWithoutAScan(t *testing.T) {
	node, admin := openAdmin(t)
	mustRun(t, "tenant", "add", "blog", "--admin", admin)
	for _, tenant := range []string{"default", "default", "blog"} {
		if _, _, err := node.Tenant(tenant).Sessions().Create(t.Context(), session.Draft{}); err != nil {
			t.Fatal(err)
		}
	}
	waitForOutput(t, "Sessions: about 3 in use", "status", "--admin", admin)
	wantWords(t, mustRun(t, "status", "--admin", admin, "-o", "json"), `"sessions":{"count":3}`)
}
