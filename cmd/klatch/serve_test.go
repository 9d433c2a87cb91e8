package main

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/server"
	"klatch/store/embedded"
)

func TestServeHandsOverIfItIsStoppedDuringItsStart(t *testing.T) {
	dir := t.TempDir()
	if _, err := embedded.Bootstrap(dir, ""); err != nil {
		t.Fatal(err)
	}
	cfg, err := schema().Parse(map[string]string{
		"name": "n1", "http": "127.0.0.1:0", "admin": "127.0.0.1:0", "gossip": "127.0.0.1:0",
		"store.url": "cluster:" + dir,
	})
	if err != nil {
		t.Fatal(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	core, logs := observer.New(zap.InfoLevel)
	if err := serve(stopped, cfg, server.Options{}, func() {}, zap.New(core)); err != nil {
		t.Fatal(err)
	}
	if want := "the restart of the cluster"; logs.FilterMessageSnippet(want).Len() == 0 {
		t.Errorf("log = %v, want a warning that %s needs the disk", logs.All(), want)
	}
}

func TestLogURLsNamesReachableAddresses(t *testing.T) {
	for _, tt := range []struct {
		bound, gossip string
		certificates  []string
		want          string
	}{
		{"127.0.0.1:1", "10.0.0.1:2", nil, "http://127.0.0.1:1"},
		{"[::]:1", "[fd00::1]:2", []string{"cert.pem"}, "https://[fd00::1]:1"},
		{"0.0.0.0:1", "", nil, "http://localhost:1"},
	} {
		core, logs := observer.New(zap.InfoLevel)
		addresses := map[string]string{"admin": tt.bound, "gossip": tt.gossip}
		cfg := config.Config{Admin: ":0", TLSCert: tt.certificates}
		logURLs(zap.New(core), &cfg, func(key string) string { return addresses[key] })
		if logs.FilterMessageSnippet("admin API: "+tt.want).Len() != 1 {
			t.Errorf("log = %v, want %s", logs.All(), tt.want)
		}
	}
}

func TestLoggerReportsDroppedAuditLinesAtAnyLevel(t *testing.T) {
	reader, blocked := io.Pipe()
	logger, out := newLogger(blocked, zap.ErrorLevel, "json")
	for range 30 { // more than the buffer and one blocked write can hold
		access.Audit(logger, "ops", "127.0.0.1:1", strings.Repeat("x", 100<<10))
	}
	go func() {
		out.Flush(time.Minute)
		_ = blocked.Close()
	}()
	log, err := io.ReadAll(reader)
	if want := "dropped log lines"; err != nil || !strings.Contains(string(log), want) {
		t.Errorf("got %d bytes of log without %q, error %v", len(log), want, err)
	}
}
