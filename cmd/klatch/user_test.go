package main

import (
	"strings"
	"testing"

	"klatch/session"
)

func TestUserLogoutEndsOnlyThatUsersSessions(t *testing.T) {
	node, admin := openAdmin(t)
	const name = "staff/ann ü?#%"
	for _, user := range []string{name, name, "staff"} {
		if _, _, err := node.Sessions().Create(t.Context(), session.Draft{User: user}); err != nil {
			t.Fatal(err)
		}
	}
	for _, step := range []struct {
		args []string
		want string
	}{
		{[]string{name}, "sessions ended: 2"},
		{[]string{name}, "sessions ended: 0"},
		{[]string{"unknown"}, "sessions ended: 0"},
		{[]string{"staff", "-o", "json"}, `{"ended":1}`},
	} {
		got, err := run(t, append([]string{"user", "logout", "--admin", admin}, step.args...)...)
		if err != nil || strings.TrimSpace(got) != step.want {
			t.Errorf("klatch user logout %q = %q, %v, want %q", step.args, got, err, step.want)
		}
	}
	if _, err := run(t, "user", "logout", "--admin", admin, ""); err == nil || !strings.Contains(err.Error(), "empty") {
		t.Errorf("klatch user logout with an empty name = %v, want an error that says so", err)
	}
}

func TestUserListFindsNamesByPrefix(t *testing.T) {
	node, admin := openAdmin(t)
	mustRun(t, "tenant", "add", "blog", "--admin", admin)
	for tenant, users := range map[string][]string{
		"default": {"ann@shop.example", "ann@shop.example", "bob", "\x1b[2J", "", ""}, "blog": {"anna"},
	} {
		for _, user := range users {
			if _, _, err := node.Tenant(tenant).Sessions().Create(t.Context(), session.Draft{User: user}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, test := range []struct {
		command string
		lines   int
		want    string
	}{
		{"user list", 4, `\u001b[2J 1`},
		{"user list ann", 2, "ann@shop.example 2"},
		{"user list ann --tenant blog", 2, "anna 1"},
		{"user list --limit 1", 3, "--cursor"},
		{"user list x -o json", 1, `{"users":[]}`},
		{"session list --user ann", 2, "Did you mean ann@shop.example?"},
		{"user logout ann", 2, "Did you mean ann@shop.example?"},
	} {
		out := mustRun(t, strings.Fields(test.command+" --admin "+admin)...)
		wantWords(t, out, test.want)
		if strings.Count(out, "\n") != test.lines {
			t.Errorf("klatch %s printed\n%s\nwant %d lines", test.command, out, test.lines)
		}
	}
}
