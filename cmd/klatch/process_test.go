package main

import (
	"os"
	"testing"

	"klatch/internal/config"
)

func TestBypassProxyForPeersExtendsNoProxy(t *testing.T) {
	t.Setenv("HTTPS_PROXY", "http://127.0.0.1:1")
	t.Setenv("NO_PROXY", "example.org")
	if err := bypassProxyForPeers(&config.Config{Store: "cluster:data"}); err != nil {
		t.Fatal(err)
	}
	if got, want := os.Getenv("NO_PROXY"), "example.org,0.0.0.0/0,::/0"; got != want {
		t.Errorf("NO_PROXY = %q, want %q", got, want)
	}
}
