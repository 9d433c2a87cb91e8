package main

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

func TestEveryFlagAccumulatesOrRejectsRepeats(t *testing.T) {
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
		cmd.InheritedFlags() // merges them into Flags
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, accumulates := f.Value.(pflag.SliceValue); accumulates || cmd.DisableFlagParsing {
				return
			}
			// Each flag needs a command in which no other flag is repeated.
			fresh, _, err := newRoot().Find(strings.Fields(cmd.CommandPath())[1:])
			arg := "--" + f.Name + "=" + f.DefValue
			setting, _ := f.Value.(*settingFlag)
			if setting != nil {
				arg = "--" + f.Name + "=x"
			}
			if err := errors.Join(err, fresh.ParseFlags([]string{arg, arg})); err != nil {
				t.Fatalf("%s %s: %v", cmd.CommandPath(), arg, err)
			}
			if setting != nil && setting.setting.IsList {
				if got := fresh.Flag(f.Name).Value.String(); got != "x,x" {
					t.Errorf("%s %s %[2]s = %q, want x,x", cmd.CommandPath(), arg, got)
				}
				return
			}
			conflict := "--" + f.Name + " is given more than once"
			if err := fresh.ValidateArgs(nil); err != nil && strings.Contains(err.Error(), conflict) {
				t.Errorf("%s %s %[2]s: got %v, want it accepted", cmd.CommandPath(), arg, err)
			}
			_ = fresh.Flag(f.Name).Value.Set("other") // counts even if it is invalid
			if err := fresh.ValidateArgs(nil); err == nil || !strings.Contains(err.Error(), conflict) {
				t.Errorf("%s %s and another value: got %v, want %q", cmd.CommandPath(), arg, err, conflict)
			}
		})
	}
	visit(newRoot())
}

func TestBenchSessionsRejectsRepeats(t *testing.T) {
	if _, err := run(t, "bench", "sessions", "-t", "0", "-t=1", "-d", "-d"); err == nil ||
		!strings.Contains(err.Error(), "-t is given more than once") {
		t.Errorf("got %v, want an error about the repetition", err)
	}
}

func TestCompletionWorksAfterAFlag(t *testing.T) {
	out, err := run(t, "__complete", "serve", "--name", "n1", "--origin-h")
	if !strings.Contains(out, "--origin.health") {
		t.Errorf("got %q, %v; want --origin.health", out, err)
	}
}

func TestRepeatedListKeysAccumulate(t *testing.T) {
	path := filepath.Join(t.TempDir(), "klatch.yaml")
	const file = "origin.url:\norigin.url: http://a\norigin.url: [http://b, http://c]\n"
	if err := os.WriteFile(path, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{"origin.url": "http://a,http://b,http://c"}
	if got, err := readFile(path); err != nil || !maps.Equal(got, want) {
		t.Errorf("readFile = %v, %v; want %v", got, err, want)
	}
	if got, err := parseAssignments([]string{"origin.url=http://a", "origin.url=http://b,http://c"}); !maps.Equal(got, want) {
		t.Errorf("parseAssignments = %v, %v; want %v", got, err, want)
	}
	if got, err := parseAssignments([]string{"session.idle=1h", "session.idle=1h"}); got["session.idle"] != "1h" {
		t.Errorf("parseAssignments = %v, %v; want 1h", got, err)
	}
	if got, err := parseAssignments([]string{"session.idle=1h", "session.idle=2h"}); err == nil {
		t.Errorf("parseAssignments = %v, want an error", got)
	}
}
