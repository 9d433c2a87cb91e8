package config

import (
	"os"
	"path/filepath"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestFollowStorePasswordKeepsTheLastValidOne(t *testing.T) {
	c := &Config{StorePasswordFile: filepath.Join(t.TempDir(), "password")}
	write := func(text string) {
		if err := os.WriteFile(c.StorePasswordFile, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("one\n")
	core, log := observer.New(zap.WarnLevel)
	password, err := c.FollowStorePassword(zap.New(core))
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ file, want string }{{"two\n", "two"}, {"", "two"}, {"", "two"}, {"three", "three"}} {
		write(step.file)
		if got := password.Current(); got != step.want {
			t.Errorf("password with the file %q = %q, want %q", step.file, got, step.want)
		}
	}
	if log.Len() != 1 {
		t.Errorf("log = %v, want one warning", log.All())
	}
}
