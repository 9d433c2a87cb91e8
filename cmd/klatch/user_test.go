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
