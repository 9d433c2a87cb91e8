package access

import (
	"crypto/x509"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const hash = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08" // SHA-256 of "test"

func TestParseTokens(t *testing.T) {
	all, err := ParseTokens([]byte("# two\n\nshop " + hash + " read:shop,write:blog\n  ops\t-  admin \n"))
	if err != nil || len(all) != 2 {
		t.Fatalf("ParseTokens = %v, %v, want 2 tokens", all, err)
	}
	for _, c := range []struct {
		name, tenant string
		scope        Scope
		want         bool
	}{
		{"shop", "shop", Read, true},
		{"shop", "shop", Metrics, true},
		{"shop", "shop", Write, false},
		{"shop", "blog", Write, true},
		{"shop", "", Read, false},
		{"shop", "other", Read, false},
		{"ops", "", Admin, true},
		{"ops", "shop", Admin, true},
	} {
		if got := all.named(c.name).Allows(c.scope, c.tenant); got != c.want {
			t.Errorf("%s: Allows(%s, %q) = %v, want %v", c.name, c.scope, c.tenant, got, c.want)
		}
	}
	if all.withSecret("test") != all.named("shop") || all.withSecret("") != nil || all.withSecret(hash) != nil {
		t.Error("withSecret must match the secret and nothing else")
	}
	for text, says := range map[string]string{
		"shop secret":                    "line 1",
		"\nshop secret read":             "line 2: the hash of shop",
		"shop " + hash + "00 read":       "hexadecimal",
		"shop " + hash + " root":         "metrics, read, write or admin",
		"shop " + hash + " read,x":       "scope",
		"shop " + hash + " read:":        "tenant",
		"shop " + hash + " metrics:shop": "whole node",
		"a/b " + hash + " read":          "name of a token",
		"a " + hash + " read\na - read":  "another a",
		strings.Repeat("x", 1<<17):       "line 1",
	} {
		_, err := ParseTokens([]byte(text))
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "secret") {
			t.Errorf("ParseTokens(%.40q) error = %v, want %q", text, err, says)
		}
	}
}

// A visitor's Host header can make an application's token fail, so a delay would tie up the application's workers.
func TestGuardLimitsItsLogAndHoldsNoCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		core, lines := observer.New(zap.WarnLevel)
		g := NewGuard(zap.New(core))
		for round := 1; round <= 2; round++ {
			began := time.Now()
			for range 100 {
				g.Refuse("192.0.2.1:999", OtherScope, "shop")
			}
			if took := time.Since(began); took != 0 {
				t.Errorf("100 refusals took %s, want no delay", took)
			}
			if got := g.Refusals()[OtherScope]; got != uint64(100*round) {
				t.Errorf("Refusals = %d, want %d", got, 100*round)
			}
			if got := lines.FilterField(zap.String("address", "192.0.2.1:999")).Len(); got != round {
				t.Errorf("got %d log lines, want %d", got, round)
			}
			time.Sleep(logEvery)
		}
	})
}

// Rejections must not delay a valid caller behind the same load balancer address.
func TestGuardNeverDelaysValidToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGuard(zap.NewNop())
		secret, line, err := NewToken("shop", "read")
		if err != nil {
			t.Fatal(err)
		}
		tokens, err := ParseTokens([]byte(line))
		if err != nil {
			t.Fatal(err)
		}
		if err := g.SetTokens(tokens); err != nil {
			t.Fatal(err)
		}
		for range 50 {
			g.Refuse("192.0.2.1:1", UnknownToken, "")
		}
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = "192.0.2.1:1"
		r.Header.Set("Authorization", "bearer "+secret)
		begin := time.Now()
		if caller, reason := g.Identify(r); reason != "" || caller.Name != "shop" || time.Since(begin) != 0 {
			t.Errorf("Identify = %v, %q after %s, want token shop without delay", caller, reason, time.Since(begin))
		}
	})
}

func TestGuardKnowsClientCAByNameAndKey(t *testing.T) {
	authority := func(name, key, serial string) *x509.Certificate {
		return &x509.Certificate{Raw: []byte(serial), RawSubject: []byte(name), RawSubjectPublicKeyInfo: []byte(key)}
	}
	chain := []*x509.Certificate{{}, authority("issuer", "a", "1"), authority("root", "b", "2")}
	for name, c := range map[string]struct {
		trusted *x509.Certificate
		want    bool
	}{
		"renewed root":          {authority("root", "b", "3"), true},
		"only the intermediate": {chain[1], true},
		"root with a new key":   {authority("root", "c", "4"), false},
		"root with a new name":  {authority("other", "b", "5"), false},
	} {
		g := NewGuard(zap.NewNop())
		g.SetClientCAs([]*x509.Certificate{c.trusted})
		if got := g.trusts(chain); got != c.want {
			t.Errorf("%s: trusts = %t, want %t", name, got, c.want)
		}
	}
}

func TestParseTokensAcceptsSpacesAndATrailingCommaInScopes(t *testing.T) {
	all, err := ParseTokens([]byte("shop - read:blog, write:shop,"))
	if err != nil || !all[0].Allows(Write, "shop") || !all[0].Allows(Read, "blog") || all[0].Allows(Write, "blog") {
		t.Errorf("ParseTokens() = %v, %v; want read:blog and write:shop", all, err)
	}
}
