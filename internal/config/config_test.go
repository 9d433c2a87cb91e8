package config

import (
	"errors"
	"strings"
	"testing"

	"klatch/proto"
	_ "klatch/store/sqlite" // the driver of the default store
)

func TestExposureBeyondLoopbackIsRefusedUnlessProtectedOrWaived(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*Config)
		lacks  string // expected in the error; empty if valid
	}{
		"all on loopback": {change: func(c *Config) { c.HTTP, c.Gossip = "localhost:1", "[::1]:0" }},
		"http": {change: func(c *Config) {
			c.HTTP = "0.0.0.0:1"
		}, lacks: "--tls-cert, --tls-key, --api-tokens"},
		"http, every address": {change: func(c *Config) { c.HTTP = ":1" }, lacks: "--tls-cert"},
		"http with TLS": {change: func(c *Config) {
			c.HTTP, c.TLSCert, c.TLSKey = "10.0.0.1:1", []string{"c"}, []string{"k"}
		}, lacks: "--api-tokens"},
		"http with both": {change: func(c *Config) {
			c.HTTP, c.TLSCert, c.TLSKey, c.APITokens = "10.0.0.1:1", []string{"c"}, []string{"k"}, "t"
		}},
		"admin": {change: func(c *Config) { c.Admin = "klatch.example:1" }, lacks: "--tls-cert"},
		"app":   {change: func(c *Config) { c.App = "0.0.0.0:1" }, lacks: "--tls-cert"},
		"app with TLS": {change: func(c *Config) {
			c.App, c.TLSCert, c.TLSKey = "0.0.0.0:1", []string{"c"}, []string{"k"}
		}},
		"proxy": {change: func(c *Config) { c.Proxy = "0.0.0.0:1" }, lacks: "--tls-cert"},
		"proxy with TLS": {change: func(c *Config) {
			c.Proxy, c.TLSCert, c.TLSKey = "0.0.0.0:1", []string{"c"}, []string{"k"}
		}},
		"redis": {change: func(c *Config) {
			c.Redis = "0.0.0.0:1"
		}, lacks: "--tls-cert, --tls-key, --api-tokens"},
		"redis with TLS": {change: func(c *Config) {
			c.Redis, c.TLSCert, c.TLSKey = ":1", []string{"c"}, []string{"k"}
		}, lacks: "--api-tokens"},
		"TLS waived": {change: func(c *Config) {
			c.HTTP, c.Insecure = "0.0.0.0:1", []string{"http"}
		}, lacks: "--api-tokens"},
		"tokens waived": {change: func(c *Config) {
			c.HTTP, c.Insecure = "0.0.0.0:1", []string{"api"}
		}, lacks: "--tls-cert"},
		"both waived":     {change: func(c *Config) { c.HTTP, c.Insecure = "0.0.0.0:1", []string{"http", "api"} }},
		"app, TLS waived": {change: func(c *Config) { c.App, c.Insecure = "0.0.0.0:1", []string{"http"} }},
		"gossip":          {change: func(c *Config) { c.Gossip = "10.0.0.1:1" }},
	} {
		config := Default()
		c.change(&config)
		err := Invalid(config.Problems()...)
		switch {
		case c.lacks == "" && err != nil:
			t.Errorf("%s: Problems() = %v, want nil", name, err)
		case c.lacks != "" && (!errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), c.lacks) ||
			!strings.Contains(err.Error(), "--insecure")):
			t.Errorf("%s: %v, want a refusal that names %s", name, err, c.lacks)
		}
	}
}

func TestDefaultListenersAreOnLoopback(t *testing.T) {
	config := Default()
	addresses := []string{config.Gossip}
	for _, l := range config.ClientListeners() {
		addresses = append(addresses, l.Address)
	}
	for _, address := range addresses {
		if !IsLoopback(address) {
			t.Errorf("default address = %q, want loopback", address)
		}
	}
}

func TestChangeFeedRejectsInvalidTenantSettings(t *testing.T) {
	node, err := Parse(map[string]string{"changes.feed": "http://127.0.0.1:5984/shop", "changes.urls": "/$0"})
	if err != nil {
		t.Fatal(err)
	}
	const feed = "http://127.0.0.1:5984/books"
	for _, c := range []struct {
		settings map[string]string
		names    string // expected in the error; empty if valid
	}{
		{map[string]string{"changes.feed": feed, "changes.match": "([^:]*):.*", "changes.user": "$1"}, ""},
		{map[string]string{"changes.feed": "http://127.0.0.1:5984"}, "changes.feed"},
		{map[string]string{"changes.feed": feed, "changes.match": "("}, "changes.match"},
		{map[string]string{"changes.match": "a.*"}, "without changes.feed"}, // the node's feed is not inherited
		{map[string]string{
			"changes.feed": feed, "changes.credentials-file": "/etc/passwd",
		}, "changes.credentials-file"},
	} {
		if err := node.CheckTenant(c.settings, nil); c.names == "" && err != nil ||
			c.names != "" && (err == nil || !strings.Contains(err.Error(), c.names)) {
			t.Errorf("%v: %v, want a refusal that names %q", c.settings, err, c.names)
		}
	}
}

func TestTenantKeepsSettingsStoredUnderOldKeys(t *testing.T) {
	node, err := Parse(nil)
	if err != nil {
		t.Fatal(err)
	}
	stored := map[string]string{
		"session.per-principal": "3", "session.saving": "async",
		"changes.feed": "http://127.0.0.1:5984/books", "changes.principal": "$0",
	}
	got, unknown, err := node.ForTenant(stored)
	if err != nil || len(unknown) > 0 {
		t.Fatalf("ForTenant() returned unknown keys %v and error %v, want neither", unknown, err)
	}
	if got.Session.MaxSessions != 3 || !got.Session.WriteBehind || got.Changes.User != "$0" {
		t.Errorf("ForTenant() has MaxSessions %d, WriteBehind %t, User %q; want 3, true, $0",
			got.Session.MaxSessions, got.Session.WriteBehind, got.Changes.User)
	}
	for _, s := range node.Explain(&proto.Tenant{Settings: stored}) {
		if s.Key == "session.per-user" && s.Value != "3" {
			t.Errorf("Explain() has session.per-user = %q, want 3", s.Value)
		}
	}
	if err := node.CheckTenant(stored, stored); err != nil {
		t.Errorf("CheckTenant(unchanged old keys) = %v, want nil", err)
	}
	if err := node.CheckTenant(stored, nil); err == nil {
		t.Error("CheckTenant(newly set old keys) = nil, want an error")
	}

	stored["session.per-user"] = "5"
	if got, _, _ := node.ForTenant(stored); got.Session.MaxSessions != 5 {
		t.Errorf("ForTenant(both keys) has MaxSessions %d, want 5", got.Session.MaxSessions)
	}
}
