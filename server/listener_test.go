package server

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// net/http logs one line for each failed handshake.
func TestConnectionLogIsRateLimited(t *testing.T) {
	core, lines := observer.New(zap.InfoLevel)
	server := newHTTPServer("http", zap.New(core))
	for port := range 10_000 {
		server.ErrorLog.Printf("http: TLS handshake error from 192.0.2.1:%d: EOF", port)
	}
	if logged := lines.Len(); logged == 0 || logged > 100 {
		t.Errorf("logged %d lines for 10,000 failed handshakes, want 1 to 100", logged)
	}
}
