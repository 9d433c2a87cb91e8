package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"

	"klatch/internal/telemetry/metrics/prometheus"
	"klatch/internal/testkit"
)

func TestMain(m *testing.M) {
	// memberlist ends its goroutines a while after its Shutdown has returned.
	goleak.VerifyTestMain(m, goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probeNode"))
}

func valid() Config {
	config := Default()
	config.Name, config.Store, config.Cluster, config.DrainGrace = "n1", "memory:", "test", 0
	config.HTTP, config.Admin, config.App, config.Gossip = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	config.Session.Idle, config.Near.MaxBytes, config.ClientMinRate = time.Minute, 1<<20, 0
	config.Metrics = prometheus.Handler
	return config
}

// parseURL returns the URL of a server that a test has started.
func parseURL(t *testing.T, text string) *url.URL {
	t.Helper()
	parsed, err := url.Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestExposureBeyondLoopbackIsRefusedUnlessProtectedOrWaived(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		lacks  string // text in the error; empty: the configuration is valid
	}{
		"all on loopback":     {change: func(c *Config) { c.HTTP, c.Gossip = "localhost:1", "[::1]:0" }},
		"http":                {change: func(c *Config) { c.HTTP = "0.0.0.0:1" }, lacks: "--tls-cert, --tls-key, --api-tokens"},
		"http, every address": {change: func(c *Config) { c.HTTP = ":1" }, lacks: "--tls-cert"},
		"http with TLS":       {change: func(c *Config) { c.HTTP, c.TLSCert, c.TLSKey = "10.0.0.1:1", []string{"c"}, []string{"k"} }, lacks: "--api-tokens"},
		"http with both": {change: func(c *Config) {
			c.HTTP, c.TLSCert, c.TLSKey, c.APITokens = "10.0.0.1:1", []string{"c"}, []string{"k"}, "t"
		}},
		"admin":           {change: func(c *Config) { c.Admin = "klatch.example:1" }, lacks: "--tls-cert"},
		"app":             {change: func(c *Config) { c.App = "0.0.0.0:1" }, lacks: "--tls-cert"},
		"app with TLS":    {change: func(c *Config) { c.App, c.TLSCert, c.TLSKey = "0.0.0.0:1", []string{"c"}, []string{"k"} }},
		"proxy":           {change: func(c *Config) { c.Proxy = "0.0.0.0:1" }, lacks: "--tls-cert"},
		"proxy with TLS":  {change: func(c *Config) { c.Proxy, c.TLSCert, c.TLSKey = "0.0.0.0:1", []string{"c"}, []string{"k"} }},
		"redis":           {change: func(c *Config) { c.Redis = "0.0.0.0:1" }, lacks: "--tls-cert, --tls-key, --api-tokens"},
		"redis with TLS":  {change: func(c *Config) { c.Redis, c.TLSCert, c.TLSKey = ":1", []string{"c"}, []string{"k"} }, lacks: "--api-tokens"},
		"TLS waived":      {change: func(c *Config) { c.HTTP, c.Insecure = "0.0.0.0:1", []string{"http"} }, lacks: "--api-tokens"},
		"tokens waived":   {change: func(c *Config) { c.HTTP, c.Insecure = "0.0.0.0:1", []string{"api"} }, lacks: "--tls-cert"},
		"both waived":     {change: func(c *Config) { c.HTTP, c.Insecure = "0.0.0.0:1", []string{"http", "api"} }},
		"app, TLS waived": {change: func(c *Config) { c.App, c.Insecure = "0.0.0.0:1", []string{"http"} }},
		"gossip":          {change: func(c *Config) { c.Gossip = "10.0.0.1:1" }},
	} {
		config := valid()
		c.change(&config)
		err := config.Validate()
		switch {
		case c.lacks == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case c.lacks != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.lacks) || !strings.Contains(err.Error(), "--insecure")):
			t.Errorf("%s: %v, want a refusal that names %s", name, err, c.lacks)
		}
	}
}

func TestANodeServesDrainsAndLeavesNoGoroutineBehind(t *testing.T) {
	config := valid()
	config.DrainGrace = time.Millisecond
	n, err := Start(t.Context(), config, "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	ready := func() int {
		response, err := http.Get("http://" + n.address("app") + "/readyz")
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		return response.StatusCode
	}
	for deadline := time.Now().Add(10 * time.Second); ready() != http.StatusOK; { // waits for the store
		if time.Now().After(deadline) {
			t.Fatal("the node does not become ready")
		}
		time.Sleep(time.Millisecond)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := n.Run(ctx); err != nil {
		t.Error(err)
	}
	http.DefaultClient.CloseIdleConnections()
}

func TestAStartThatFailsUndoesWhatItHadDone(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	free := testkit.ReserveAddress(t)
	for name, change := range map[string]func(*Config){
		"application port": func(c *Config) { c.App = taken.Addr().String() },
		"gossip port":      func(c *Config) { c.Gossip = taken.Addr().String() },
		"store":            func(c *Config) { c.Store = "sqlite:" + filepath.Join(os.Args[0], "x") },
	} {
		config := valid()
		config.HTTP = free
		change(&config)
		if n, err := Start(t.Context(), config, "test", zap.NewNop()); err == nil {
			t.Errorf("%s: the node started", name)
			n.Drain(false)
			_ = n.Run(t.Context())
		} else if name == "gossip port" && !strings.Contains(err.Error(), "--gossip") {
			t.Errorf("%v, want an error that names the setting", err)
		}
		again, err := net.Listen("tcp", config.HTTP)
		if err != nil {
			t.Errorf("%s: after the failure the HTTP port is still taken: %v", name, err)
			continue
		}
		again.Close()
	}
}
