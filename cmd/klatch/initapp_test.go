package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestInitGivesApplicationsOnlyTheirTokenAndTheCA(t *testing.T) {
	t.Chdir(t.TempDir())
	args := strings.Fields("init --secrets-dir s --app-dir app --ca-dir ca --certs-dir s --cert a")
	for _, want := range []string{"the-first-app-token", "the-second-app-token"} {
		t.Setenv("KLATCH_INIT_APP_TOKEN", want)
		if _, err := run(t, args...); err != nil {
			t.Fatal(err)
		}
		if got, err := readIfExists("app/app_token"); got != want {
			t.Errorf("app_token = %q, %v; want %q", got, err, want)
		}
	}
	got, _ := filepath.Glob("app/*") // the pattern is valid
	if want := []string{"app/app_token", "app/ca.pem"}; !slices.Equal(got, want) {
		t.Errorf("files = %v, want %v", got, want)
	}
}

func TestInitKeepsOtherSecretsOutOfTheAppDir(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"data":                   "needs --secrets-dir",
		"--secrets-dir a":        "separate directory",
		"--secrets-dir s a/data": "separate directory",

		"--secrets-dir s --cert n --ca-dir ca --certs-dir a": "separate directory",
		"--secrets-dir s --cert n --ca-dir a --certs-dir c":  "outside a",
	} {
		_, err := run(t, strings.Fields("init --app-dir a "+args)...)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("init --app-dir a %s = %v, want an error with %q", args, err, want)
		}
		if files, _ := os.ReadDir("."); len(files) > 0 {
			t.Fatalf("init --app-dir a %s wrote %v, want nothing", args, files)
		}
	}
}
