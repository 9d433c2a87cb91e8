package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/cluster"
	"klatch/internal/config"
	"klatch/internal/secret"
)

// startAt starts a node with a SQLite store in dir, and stops it during test cleanup.
func startAt(t *testing.T, name, dir string, logger *zap.Logger, change func(*Config)) (*Node, error) {
	t.Helper()
	config := valid()
	config.Name, config.Store = name, "sqlite:"+filepath.Join(dir, "klatch.db")
	if change != nil {
		change(&config)
	}
	n, err := Start(t.Context(), config, NewServers(), "test", logger)
	if err == nil {
		t.Cleanup(func() { _ = n.Close() })
	}
	return n, err
}

func TestSecretIsGeneratedByFirstNode(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "klatch-data")
	core, logs := observer.New(zap.InfoLevel)
	first, err := startAt(t, "n1", dir, zap.New(core), nil)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, secret.FileName)
	info, err := os.Stat(file)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("Stat() = %v, %v, want mode 0600", info, err)
	}
	if said := logs.FilterMessageSnippet("created the cluster secret").All(); len(said) != 1 ||
		!strings.Contains(said[0].Message, "scp "+file) {
		t.Errorf("log = %v, want one entry with the scp command", said)
	}
	// A second node on the same host finds the secret file without configuration.
	if _, err := startAt(t, "n2", dir, zap.New(core), func(c *Config) {
		c.Join = []string{first.cluster.Address()}
	}); err != nil {
		t.Fatal(err)
	}
	deadline := time.Now().Add(30 * time.Second)
	for ; len(first.cluster.Members()) != 2; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for the second node to join")
		}
	}
	if n := logs.FilterMessageSnippet("created the cluster secret").Len(); n != 1 {
		t.Errorf("created %d secrets, want 1", n)
	}
}

func TestSecretIsNotGeneratedByJoiningNode(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*Config)
		says   string
	}{
		"of another machine": {func(c *Config) { c.Join = []string{"klatch.example:7946"} }, "scp klatch.example:"},
		"with a memory": {func(c *Config) {
			c.Join, c.Store = []string{"10.0.0.1:7946"}, "memory:"
		}, "scp 10.0.0.1:klatch-data/secret"},
	} {
		dir := t.TempDir()
		_, err := startAt(t, "n1", dir, zap.NewNop(), tt.change)
		if !errors.Is(err, config.ErrInvalid) || !strings.Contains(err.Error(), tt.says) {
			t.Errorf("%s: %v, want an error with %q", name, err, tt.says)
		}
		if _, err := os.Stat(filepath.Join(dir, secret.FileName)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: Stat(secret file) = %v, want ErrNotExist", name, err)
		}
	}
}

func TestSecretIsAwaitedByEmbeddedStoreMember(t *testing.T) {
	cfg, dir := valid(), filepath.Join(t.TempDir(), "klatch")
	cfg.Store, cfg.Join, cfg.SecretFile = "cluster:"+dir, []string{"klatch.example:7946"}, filepath.Join(dir,
		secret.FileName)
	if _, problems := checkSecretFile(&cfg); problems != nil {
		t.Fatal(problems)
	}
	core, logs := observer.New(zap.InfoLevel)
	load := func(ctx context.Context) <-chan error {
		ended := make(chan error, 1)
		go func() {
			_, _, err := loadSecrets(ctx, &cfg, zap.New(core))
			ended <- err
		}()
		deadline := time.Now().Add(30 * time.Second)
		for logs.FilterMessageSnippet("scp klatch.example:"+dir).Len() == 0 {
			if time.Now().After(deadline) {
				t.Fatal("the log does not say what to copy")
			}
			time.Sleep(time.Millisecond)
		}
		return ended
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := load(ctx)
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) || errors.Is(err, config.ErrInvalid) {
		t.Errorf("loadSecrets() after cancel = %v, want context.Canceled", err)
	}
	ended = load(t.Context())
	if _, err := secret.File(cfg.SecretFile).Make(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestSecretMismatchIsRejectedPromptly(t *testing.T) {
	core, logs := observer.New(zap.InfoLevel)
	member, err := startAt(t, "n1", t.TempDir(), zap.New(core), nil)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	file := filepath.Join(dir, secret.FileName)
	if _, err := secret.File(file).Make(); err != nil {
		t.Fatal(err)
	}
	outsider, err := startAt(t, "n2", dir, zap.NewNop(), func(c *Config) {
		c.Join = []string{member.cluster.Address()}
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // less than the interval of rejoins
	defer cancel()
	err = outsider.Run(ctx)
	if !errors.Is(err, cluster.ErrOtherKey) ||
		!strings.Contains(err.Error(), "copy the secret file from there to "+file) {
		t.Errorf("Run() = %v, want ErrOtherKey with advice", err)
	}
	ready, state := outsider.Ready()
	if ready || state != "stopped" || !errors.Is(outsider.Err(), cluster.ErrOtherKey) {
		t.Errorf("Ready() = %t, %s and Err() = %v, want false, stopped and ErrOtherKey", ready, state, outsider.Err())
	}
	knocked := logs.FilterMessageSnippet("refused a message from a node that is not a member").All()
	if len(knocked) == 0 || knocked[0].ContextMap()["from"] != "127.0.0.1" {
		t.Errorf("member's log = %v, want a rejection of 127.0.0.1", knocked)
	}
}
