package node

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/config"
)

func TestReloadAppliesFileOnceComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "file")
		write := func(text string) {
			t.Helper()
			if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("one")
		core, lines := observer.New(zap.InfoLevel)
		var inForce atomic.Value
		var files Reloader
		use := func(texts [][]byte) error {
			if strings.HasPrefix(string(texts[0]), "bad") {
				return errors.New("it is bad")
			}
			inForce.Store(string(texts[0]))
			return nil
		}
		if err := files.Add(new(config.Config), "thing", use, File{path, os.ReadFile}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		trigger := make(chan struct{})
		go files.watch(ctx, trigger, nil, zap.New(core))
		expect := func(after time.Duration, text string, refused bool, logged int) {
			t.Helper()
			time.Sleep(after)
			synctest.Wait()
			if inForce.Load() != text || files.Refused()["thing"] != refused || lines.Len() != logged {
				t.Errorf("in force is %q, refused %v, with %d lines; want %q, %v, %d",
					inForce.Load(), files.Refused(), lines.Len(), text, refused, logged)
			}
		}
		time.Sleep(time.Second) // offset the steps below from the reload ticks
		expect(time.Minute, "one", false, 0)
		write("half")
		expect(reloadInterval, "one", false, 0)
		write("two")
		expect(reloadInterval, "one", false, 0)
		expect(reloadInterval, "two", false, 1)
		write("bad")
		expect(time.Minute, "two", true, 2)
		write("two")
		expect(time.Minute, "two", false, 3)
		if err := os.Remove(path); err != nil {
			t.Fatal(err)
		}
		expect(time.Minute, "two", true, 4)
		write("three")
		expect(time.Minute, "three", false, 5)
		write("four")
		trigger <- struct{}{}
		expect(0, "four", false, 6)
		cancel()
		synctest.Wait()
	})
}

func TestStartFailsOnInvalidFile(t *testing.T) {
	cfg := valid()
	cfg.APITokens = filepath.Join(t.TempDir(), "tokens")
	for _, text := range []string{"", "shop secret read\n"} {
		if err := os.WriteFile(cfg.APITokens, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := Start(t.Context(), cfg, NewServers(), "test", zap.NewNop()); !errors.Is(err, config.ErrInvalid) ||
			!strings.Contains(err.Error(), "api-tokens") {
			t.Errorf("Start() with tokens %q = %v, want ErrInvalid", text, err)
		}
	}
	if err := os.Chmod(cfg.APITokens, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := Start(t.Context(), cfg, NewServers(), "test", zap.NewNop()); !errors.Is(err, config.ErrInvalid) ||
		!strings.Contains(err.Error(), "chmod 600 "+cfg.APITokens) {
		t.Errorf("Start() with a world-readable file = %v, want advice to chmod", err)
	}
}

func TestSettingsReportMissingTLSKeyOnce(t *testing.T) {
	cfg := config.Default()
	cfg.TLSCert = []string{"x"}
	if err := Check(&cfg, NewServers()); !errors.Is(err, config.ErrInvalid) ||
		!strings.Contains(err.Error(), "--tls.key has 0") {
		t.Errorf("Check() = %v, want an error about --tls.key", err)
	}
}
