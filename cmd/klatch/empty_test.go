package main

import (
	"os"
	"strings"
	"testing"

	"klatch/internal/testkit"
)

// inDirWith changes to a new directory with the given files.
func inDirWith(t *testing.T, files map[string]string) {
	t.Helper()
	t.Chdir(t.TempDir())
	for name, text := range files {
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// wantRefusal checks that a command fails with an error that contains all the given texts.
func wantRefusal(t *testing.T, args []string, texts ...string) {
	t.Helper()
	_, err := run(t, args...)
	for _, text := range texts {
		if err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("klatch %q: %v, want an error with %q", args, err, text)
		}
	}
}

const guardedSettings = "api-tokens: tokens\nstore: {url: 'sqlite:db', key-file: key}\nadmin: 127.0.0.1:1\njoin: [a]\n"

func TestEmptyVariableDoesNotEraseTheFile(t *testing.T) {
	for _, empty := range []string{"", " \n"} {
		for _, command := range []string{"serve --print-config", "check config", "store check", "store encrypt"} {
			t.Run(command, func(t *testing.T) {
				inDirWith(t, map[string]string{"klatch.yaml": guardedSettings})
				t.Setenv("KLATCH_API_TOKENS", empty)
				t.Setenv("KLATCH_STORE_KEY_FILE", empty)
				t.Setenv("KLATCH_ADMIN", empty)
				t.Setenv("KLATCH_JOIN", empty+","+empty)
				wantRefusal(t, strings.Fields(command+" --config klatch.yaml"),
					"KLATCH_API_TOKENS is empty, and would erase api-tokens in klatch.yaml",
					"KLATCH_STORE_KEY_FILE is empty, and would erase store.key-file in klatch.yaml",
					"KLATCH_ADMIN is empty", "KLATCH_JOIN is empty")
			})
		}
	}
}

func TestEmptyFlagDoesNotEraseAValue(t *testing.T) {
	inDirWith(t, map[string]string{"klatch.yaml": guardedSettings})
	t.Setenv("KLATCH_SECRET_FILE", "secret")
	wantRefusal(t, strings.Fields("serve --print-config --config klatch.yaml --api-tokens= --secret-file="),
		"--api-tokens is empty, and would erase api-tokens in klatch.yaml",
		"--secret-file is empty, and would erase KLATCH_SECRET_FILE")
}

func TestEmptyValueDoesNotEraseTheDefaultOfAList(t *testing.T) {
	inDirWith(t, map[string]string{"klatch.yaml": "session.independent: []\n"})
	wantRefusal(t, strings.Fields("check config --session.independent="),
		"--session.independent is empty, and would erase the default")
	t.Setenv("KLATCH_SESSION_INDEPENDENT", "")
	wantRefusal(t, strings.Fields("check config"), "KLATCH_SESSION_INDEPENDENT is empty", "session.independent: []")
	if got, err := printed(t, "session.independent", "--config", "klatch.yaml"); got != "[]" || err != nil {
		t.Errorf("session.independent = %q, %v; want the file's empty list", got, err)
	}
}

func TestEmptyValueThatErasesNothingIsAccepted(t *testing.T) {
	inDirWith(t, map[string]string{"klatch.yaml": guardedSettings + "insecure:\n"})
	for _, name := range []string{"KLATCH_PROXY", "KLATCH_ORIGIN", "KLATCH_INSECURE", "KLATCH_API_TOKENS"} {
		t.Setenv(name, "")
	}
	args := strings.Fields("--config klatch.yaml --api-tokens other --admin= --secret-file=")
	for setting, want := range map[string]string{"api-tokens": "other", "admin": "", "store.key-file": "key"} {
		if got, err := printed(t, setting, args...); got != want || err != nil {
			t.Errorf("%s = %q, %v; want %q", setting, got, err, want)
		}
	}
}

func TestEmptyArgumentsAndFilesAreRefused(t *testing.T) {
	inDirWith(t, map[string]string{"blank": " \n# none\n", "empty": ""})
	for command, says := range map[string]string{
		"serve --print-config --config=":           "--config is empty",
		"check config --store.key-file blank":      "has no key",
		"check config --store.key-file empty":      "has no key",
		"check config --store.password-file empty": "is empty",
		"check config --secret-file blank":         "blank",
		"status --token-file empty":                "must hold one token",
		"user logout ann --tenant=":                "--tenant is empty",
		"tenant add shop --set rules=":             "--set rules is empty",
	} {
		// No command gets as far as calling a node, but none must find a real one either.
		if !strings.HasPrefix(command, "serve") && !strings.HasPrefix(command, "check") {
			command += " --admin " + testkit.ReserveAddress(t)
		}
		wantRefusal(t, strings.Fields(command), says)
	}
}
