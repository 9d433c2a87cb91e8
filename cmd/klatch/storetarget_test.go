package main

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch"
	"klatch/internal/secret"
	"klatch/internal/testkit"
	"klatch/server"
	"klatch/session"
	"klatch/store/embedded"
)

// storeCommands returns the arguments of each command that takes --store. file is for those that take a backup.
func storeCommands(t *testing.T, file string) map[string][]string {
	group, _, err := newRoot().Find([]string{"store"})
	if err != nil {
		t.Fatal(err)
	}
	all := map[string][]string{}
	for _, cmd := range group.Commands() {
		switch {
		case cmd.Flags().Lookup("store") == nil:
		case strings.HasSuffix(cmd.Use, "FILE"):
			all[cmd.Name()] = []string{"store", cmd.Name(), file}
		default:
			all[cmd.Name()] = []string{"store", cmd.Name()}
		}
	}
	return all
}

func TestStoreCommandsUseNoStoreThatNobodyNamed(t *testing.T) {
	other := fill(t, "other", "a")
	backup := filepath.Join(t.TempDir(), "backup")
	mustRun(t, "store", "backup", "--store", other, backup)
	nodeWith := func(url, id string) []string {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"url":%q,"id":%q}`, url, id)
		}))
		t.Cleanup(node.Close)
		return []string{"--admin", node.URL}
	}
	t.Chdir(t.TempDir())
	if err := os.Mkdir("klatch-data", 0o700); err != nil { // as beside a node with cluster:klatch-data
		t.Fatal(err)
	}
	for want, flags := range map[string][]string{
		"neither --store nor --config":    {"--admin", testkit.ReserveAddress(t)},
		"no store.url":                    {"--config", os.DevNull},
		"only one way":                    {"--admin", "web1:7071", "--store", other},
		"only inside its node":            {"--store", "memory:"},
		"--store=sqlite:klatch-data/a.db": nodeWith("sqlite:klatch-data/a.db", "a"),
		"another store here":              nodeWith(other, "a"),
		"the node cannot read it":         nodeWith(other, ""),
		"only if you name it":             nodeWith("postgres://127.0.0.1:1/klatch", "a"),
	} {
		for name, args := range storeCommands(t, backup) {
			if name == "backup" && len(flags) == 2 && flags[0] == "--admin" {
				continue // the node reads its store itself
			}
			if out, err := run(t, append(args, flags...)...); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("store %s %s = %q, %v, want an error with %q", name, flags, out, err, want)
			}
		}
	}
	if created, _ := filepath.Glob("klatch-data/*"); len(created) > 0 {
		t.Errorf("the commands created %s, want nothing", created)
	}
}

func TestStoreBackupFollowsTheEnvironment(t *testing.T) {
	t.Setenv("KLATCH_STORE", fill(t, "named", "a", "b"))
	wantWords(t, mustRun(t, "store", "backup", "-"), `"records":2`)
	if _, err := run(t, "store", "backup", "-", "--admin", testkit.ReserveAddress(t)); err == nil {
		t.Error("store backup --admin has read KLATCH_STORE, want the flag to override it")
	}
}

func TestStoreCommandsFollowTheNode(t *testing.T) {
	testkit.Integration(t)
	for _, scheme := range []string{"cluster:", "sqlite:"} {
		t.Run(scheme, func(t *testing.T) {
			dir := t.TempDir()
			data, keyFile := filepath.Join(dir, "data"), filepath.Join(dir, "store.key")
			_, err := secret.File(keyFile).Make()
			if err == nil && scheme == "cluster:" {
				_, err = embedded.Bootstrap(data, "")
			}
			if err != nil {
				t.Fatal(err)
			}
			servers := server.New(server.Options{Modules: modules()})
			node, err := klatch.Open(klatch.Config{
				Application: "default",
				Name:        "n1", Store: scheme + data, Gossip: "127.0.0.1:0", Servers: servers,
				Settings: map[string]string{"admin": "127.0.0.1:0", "store.key-file": keyFile, "store.voters": "1"},
				Logger:   slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			defer node.Close()
			if _, _, err := node.Sessions().Create(t.Context(), session.Draft{User: "ann"}); err != nil {
				t.Fatal(err)
			}
			t.Chdir(t.TempDir())
			admin := "--admin=" + servers.Address("admin")
			for _, command := range []string{"backup b", "check", "stat", "encrypt"} {
				mustRun(t, strings.Fields("store "+command+" "+admin)...)
			}
			mustRun(t, "user", "logout", "ann", admin)

			_, err = run(t, "store", "restore", "b", admin)
			_, advice, found := strings.Cut(fmt.Sprint(err), "run: klatch ")
			if !found {
				t.Fatalf("store restore = %v, want a command that replaces the records", err)
			}
			wantWords(t, mustRun(t, strings.Fields(advice+" --undo-logouts")...), "restored in "+scheme+data)
			waitForOutput(t, "ann", "session", "list", admin)
			if files, _ := filepath.Glob("*"); len(files) != 1 {
				t.Errorf("the working directory has %s, want only the backup", files)
			}
		})
	}
}
