package config

import (
	"errors"
	"strings"
	"testing"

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
		}, lacks: "--tls.cert, --tls.key, --api-tokens"},
		"http, every address": {change: func(c *Config) { c.HTTP = ":1" }, lacks: "--tls.cert"},
		"http with TLS": {change: func(c *Config) {
			c.HTTP, c.TLSCert, c.TLSKey = "10.0.0.1:1", []string{"c"}, []string{"k"}
		}, lacks: "--api-tokens"},
		"http with both": {change: func(c *Config) {
			c.HTTP, c.TLSCert, c.TLSKey, c.APITokens = "10.0.0.1:1", []string{"c"}, []string{"k"}, "t"
		}},
		"admin": {change: func(c *Config) { c.Admin = "klatch.example:1" }, lacks: "--tls.cert"},
		"app":   {change: func(c *Config) { c.App = "0.0.0.0:1" }, lacks: "--tls.cert"},
		"app with TLS": {change: func(c *Config) {
			c.App, c.TLSCert, c.TLSKey = "0.0.0.0:1", []string{"c"}, []string{"k"}
		}},
		"TLS waived": {change: func(c *Config) {
			c.HTTP, c.Insecure = "0.0.0.0:1", []string{"http"}
		}, lacks: "--api-tokens"},
		"tokens waived": {change: func(c *Config) {
			c.HTTP, c.Insecure = "0.0.0.0:1", []string{"api"}
		}, lacks: "--tls.cert"},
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
