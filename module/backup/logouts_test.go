package backup

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"testing"

	"klatch/internal/config"
	"klatch/internal/sessiondb/replay"
	"klatch/internal/testkit"
	"klatch/internal/testkit/logouts"
	"klatch/internal/testkit/moduletest"
	"klatch/internal/testkit/pgtest"
	_ "klatch/store/postgres"
)

// The commands run against a store whose node is stopped, so no node remembers a logout.
func TestRestoreCommandKeepsEachKindOfLogout(t *testing.T) {
	stores := map[string]func(*testing.T) map[string]string{
		"sqlite": func(t *testing.T) map[string]string {
			return map[string]string{"store.url": "sqlite:" + filepath.Join(t.TempDir(), "klatch.db")}
		},
		"postgres": func(t *testing.T) map[string]string {
			testkit.Integration(t)
			pgtest.Require(t)
			server, err := pgtest.Start()
			noError(t, err)
			t.Cleanup(server.Close)
			_, user, err := server.Database()
			noError(t, err)
			return map[string]string{"store.url": pgtest.URL(user, server), "store.user": user}
		},
	}
	for name, open := range stores {
		t.Run(name, func(t *testing.T) { keepLogouts(t, open(t), logouts.OfOneUser()) })
		t.Run(name+", everyone", func(t *testing.T) { keepLogouts(t, open(t), []logouts.Kind{logouts.Everyone}) })
	}
}

func keepLogouts(t *testing.T, settings map[string]string, kinds []logouts.Kind) {
	t.Chdir(t.TempDir())
	run := func(args ...string) string {
		t.Helper()
		args = append(args, "--store", settings["store.url"])
		if user := settings["store.user"]; user != "" {
			args = append(args, "--store.user", user)
		}
		out, err := moduletest.Run(t, New(), args...)
		noError(t, err)
		return out
	}
	for key, value := range map[string]string{
		"name": "n1", "http": "", "admin": "", "gossip": "127.0.0.1:0", "drain-grace": "0s",
	} {
		settings[key] = value
	}
	cfg, err := config.Parse(settings)
	noError(t, err)
	n := startBare(t, cfg)
	var logins []logouts.Login
	for range kinds {
		logins = append(logins, logouts.LogIn(t, n.Sessions(), ""))
	}
	bystander := logouts.LogIn(t, n.Sessions(), "")
	run("store", "backup", "klatch.backup")
	for i, kind := range kinds {
		kind.End(t, n.Sessions(), logins[i])
	}
	noError(t, n.Close())
	expect := func(loggedIn bool) {
		t.Helper()
		for i, kind := range kinds {
			if err := logins[i].Check(n.Sessions(), loggedIn); err != nil {
				t.Errorf("%s: %v", kind.Name, err)
			}
		}
	}

	var result struct{ LoggedOut int }
	noError(t, json.Unmarshal([]byte(run("store", "restore", "--replace", "--output=json", "klatch.backup")), &result))
	everyone := kinds[0].Name == logouts.Everyone.Name
	want := len(kinds)
	if everyone {
		want++
	}
	if result.LoggedOut != want {
		t.Errorf("loggedOut = %d, want %d", result.LoggedOut, want)
	}
	n = startBare(t, cfg)
	expect(false)
	noError(t, bystander.Check(n.Sessions(), !everyone))
	if testing.Short() { // a restore under a running node takes four seconds
		return
	}

	// The running node must not repeat the logout that the operator undoes.
	logouts.Everyone.End(t, n.Sessions(), bystander)
	run("store", "restore", "--replace", "--undo-logouts", "klatch.backup")
	testkit.Eventually(t, maxWait, func() error {
		if ready, state := n.Ready(); !ready {
			return errors.New(state)
		}
		return bystander.Check(n.Sessions(), true)
	})
	noError(t, replay.Of(n.Sessions().Scope).Run(t.Context()))
	expect(true)
}
