package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestReadConfigRefusesDjangosRelativeSQLiteURL(t *testing.T) {
	defer func(dir string) { rootDir = dir }(rootDir)
	rootDir = t.TempDir()
	if err := os.Mkdir(filepath.Join(rootDir, "data"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(rootDir, "used.db"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for url, refused := range map[string]bool{
		"sqlite:///db.sqlite3":         true,
		"sqlite:///./app.db":           true,
		"sqlite:///../app.db":          true,
		"sqlite:///instance/app.db":    true,
		"sqlite:///used.db":            false,
		"sqlite:///data/new/klatch.db": false,
		"sqlite:////new/klatch.db":     false,
		"sqlite:/new/klatch.db":        false,
		"sqlite:klatch.db":             false,
	} {
		if err := refuseRelativeSQLiteURL(url); (err != nil) != refused {
			t.Errorf("%s: got %v, want refused = %t", url, err, refused)
		}
	}

	t.Setenv("KLATCH_STORE", "sqlite://"+filepath.Join(t.TempDir(), "db.sqlite3"))
	rootDir = t.TempDir()
	_, err := ReadConfig(AddAllSettings(nil, &cobra.Command{}), nil)
	if err == nil || !strings.Contains(err.Error(), "relative for Django") {
		t.Errorf("ReadConfig = %v, want a refusal", err)
	}
}
