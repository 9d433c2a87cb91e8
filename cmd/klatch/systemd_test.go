package main

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/config"
	"klatch/server"
)

// listenAsSystemd listens on NOTIFY_SOCKET and returns a function that asserts the next notification.
func listenAsSystemd(t *testing.T) (expectState func(want string)) {
	t.Helper()
	dir, err := os.MkdirTemp("", "systemd") // t.TempDir can exceed the 104 bytes that macOS allows for a socket path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	path := filepath.Join(dir, "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { manager.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	return func(want string) {
		t.Helper()
		text := make([]byte, 100)
		_ = manager.SetReadDeadline(time.Now().Add(30 * time.Second))
		if n, err := manager.Read(text); err != nil || string(text[:n]) != want {
			t.Fatalf("notification = %q, %v, want %q", text[:n], err, want)
		}
	}
}

func nodeInMemory(t *testing.T) config.Config {
	t.Helper()
	cfg, err := schema().Parse(map[string]string{
		"name": "n1", "http": "127.0.0.1:0", "admin": "127.0.0.1:0", "gossip": "127.0.0.1:0", "store.url": "memory:",
		"drain-grace": "0s",
	})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

func TestServeNotifiesSystemd(t *testing.T) {
	expectState, config := listenAsSystemd(t), nodeInMemory(t)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, config, server.Options{}, func() {}, zap.NewNop()) }()

	expectState("READY=1")
	if err := syscall.Kill(syscall.Getpid(), syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	expectState("RELOADING=1")
	expectState("READY=1")
	stop()
	expectState("STOPPING=1")
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

func TestServeNotifiesSystemdOfFailedStart(t *testing.T) {
	expectState, config := listenAsSystemd(t), nodeInMemory(t)
	config.Store = "unknown:" // the node fails to start

	if err := serve(t.Context(), config, server.Options{}, func() {}, zap.NewNop()); err == nil {
		t.Fatal("serve() with an unknown store succeeded, want an error")
	}
	expectState("STOPPING=1")
}
