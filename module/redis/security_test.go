package redis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/secret"
	"klatch/proto"
)

// The tests in this file verify claims made in SECURITY.md.

func privateFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "private")
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

func TestKeysAppearOnlyInUnencryptedRecords(t *testing.T) {
	const cookie = "cookie0of0another0application"
	for _, keyFile := range []string{"", privateFile(t, secret.New().Encode())} {
		onSite(t, 1, func(t *testing.T, s *site) {
			m := s.alone("store.key-file=" + keyFile)
			m.connect().expect("SET PHPREDIS_SESSION:"+cookie+" a", "OK")
			m.connect().expect("HSET PHPREDIS_SESSION:"+cookie+" b c", "-WRONGTYPE")
			found := map[string]string{"metrics": m.metrics(), "logs": fmt.Sprint(s.logs.All())}
			must(t, s.store.Snapshot(t.Context(), func(key proto.Key, value []byte, _ time.Time) error {
				found["record names"] += key.Wire() // gossip carries only the keys
				found["record values"] += string(value)
				found["backup warnings"] += key.Kind.Info().Warning
				return nil
			}))
			for where, want := range map[string]string{
				"metrics":         `klatch_redis_commands_total{outcome="ok",tenant="default"} 2`,
				"logs":            "serving",
				"record names":    "default/c/",
				"backup warnings": "may contain session cookies",
			} {
				if !strings.Contains(found[where], want) {
					t.Errorf("the %s lack %s", where, want)
				}
			}
			for where, text := range found {
				if got, want := strings.Contains(text, cookie), where == "record values" && keyFile == ""; got != want {
					t.Errorf("with the key file %q, the %s contain the cookie: %t, want %t", keyFile, where, got, want)
				}
			}
		})
	}
}

func TestTokenScopesLimitClients(t *testing.T) {
	secrets, lines := map[string]string{}, ""
	for i, scope := range []string{"metrics", "read", "write", "admin", "write:shop", "admin:shop"} {
		token, line, err := access.NewToken(fmt.Sprint("t", i), scope)
		must(t, err)
		secrets[scope] = token
		lines += line + "\n"
	}
	onSite(t, 1, func(t *testing.T, s *site) {
		m := s.alone("api-tokens=" + privateFile(t, lines))
		m.addShop(nil)
		c := m.connect()
		c.expect("EXISTS a", "-NOAUTH")
		c.expect("AUTH "+secrets["write"], "OK")
		c.expect("SET a 1", "OK")
		for scope, want := range map[string]struct{ auth, exists string }{
			"metrics": {"-WRONGPASS", "-NOAUTH"}, "read": {"-WRONGPASS", "-NOAUTH"},
			"write": {"OK", "1"}, "admin": {"OK", "1"}, "write:shop": {"OK", "0"}, "admin:shop": {"OK", "0"},
		} {
			t.Log("scope", scope)
			c := m.connect()
			c.expect("AUTH "+secrets[scope], want.auth)
			c.expect("EXISTS a", want.exists)
		}
	})
}

func TestPublicListenerNeedsTLSAndTokens(t *testing.T) {
	cfg := config.Schema{new(settings)}.Default()
	config.Of[settings](&cfg).listen = "0.0.0.0:1"
	for _, want := range []string{"--tls.cert, --tls.key, --api-tokens", "--api-tokens"} {
		if err := errors.Join(cfg.Problems()...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Problems() = %v, want a refusal that names %s", err, want)
		}
		cfg.TLSCert, cfg.TLSKey = []string{"c"}, []string{"k"}
	}
}
