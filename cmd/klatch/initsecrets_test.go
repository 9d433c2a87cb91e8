package main

import (
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"klatch/internal/access"
)

// provision runs provisionSecrets and returns the resulting files and the report.
func provision(t *testing.T, dir string, env map[string]string) (files map[string]string, report string) {
	t.Helper()
	var out strings.Builder
	if err := provisionSecrets(dir, func(name string) string { return env[name] }, &out); err != nil {
		t.Fatal(err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files = map[string]string{}
	for _, entry := range entries {
		if files[entry.Name()], err = readIfExists(filepath.Join(dir, entry.Name())); err != nil {
			t.Fatal(err)
		}
	}
	return files, out.String()
}

func TestProvisionSecretsIsIdempotent(t *testing.T) {
	dir, env := t.TempDir(), map[string]string{"KLATCH_INIT_APP_TOKEN": "0123456789abcdef"}
	first, report := provision(t, dir, env)
	if got, want := len(first), len(deploymentSecrets)+1; got != want {
		t.Errorf("got %d files, want %d", got, want)
	}
	for name, value := range first {
		if strings.Contains(report, value) {
			t.Errorf("the report contains the value of %s", name)
		}
	}
	for _, env := range []map[string]string{env, nil} {
		if again, report := provision(t, dir, env); !maps.Equal(again, first) || report != "" {
			t.Errorf("another run wrote %q and left %v, want no writes and %v", report, again, first)
		}
	}
}

func TestProvisionSecretsUpdatesOnlyItsOwnTokens(t *testing.T) {
	dir := t.TempDir()
	before, _ := provision(t, dir, nil)
	const shop, admin = "shop - write", "my-own-admin-token"
	if err := appendToken(filepath.Join(dir, apiTokensName), shop); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, "metrics_token")); err != nil {
		t.Fatal(err)
	}
	after, _ := provision(t, dir, map[string]string{"KLATCH_INIT_ADMIN_TOKEN": admin})
	var want string
	for _, token := range [][3]string{
		{"admin", admin, "admin"},
		{"app", before["app_token"], "write"},
		{"metrics", after["metrics_token"], "metrics"},
	} {
		line, err := access.TokenLine(token[0], token[1], token[2])
		if err != nil {
			t.Fatal(err)
		}
		want += line + "\n"
	}
	if got := after[apiTokensName]; got != want+shop {
		t.Errorf("api_tokens = %q, want %q", got, want+shop)
	}
}

func TestProvisionSecretsRejectsInvalidValues(t *testing.T) {
	for want, env := range map[string]map[string]string{
		"KLATCH_INIT_CLUSTER_SECRET": {"KLATCH_INIT_CLUSTER_SECRET": "long-enough-but-not-base64"},
		"KLATCH_INIT_STORE_PASSWORD": {"KLATCH_INIT_STORE_PASSWORD": "short"},
		"without spaces":             {"KLATCH_INIT_ADMIN_TOKEN": "0123456789 abcdef"},
		"are equal": {
			"KLATCH_INIT_ADMIN_TOKEN": "0123456789abcdef", "KLATCH_INIT_APP_TOKEN": "0123456789abcdef",
		},
	} {
		dir := t.TempDir()
		err := provisionSecrets(dir, func(name string) string { return env[name] }, io.Discard)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("provisionSecrets(%v) = %v, want an error with %q", env, err, want)
		}
		if files, _ := os.ReadDir(dir); len(files) > 0 {
			t.Errorf("provisionSecrets(%v) wrote %v, want nothing", env, files)
		}
	}
}
