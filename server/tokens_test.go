package server

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/module"
)

// An operator revokes a leaked token by deleting its line, which must work even if that leaves the file empty.
func TestReloadRevokesLastTokenOfFile(t *testing.T) {
	h := &host{Host: module.Host{Config: &config.Config{}, Guard: access.NewGuard(zap.NewNop()), Logger: zap.NewNop()}}
	secret, line, err := access.NewToken("ops", "admin")
	if err != nil {
		t.Fatal(err)
	}
	caller := httptest.NewRequest(http.MethodGet, "/", nil)
	caller.Header.Set("Authorization", "Bearer "+secret)
	for _, c := range []struct {
		text   string
		reason access.Reason
	}{{line, ""}, {"# no caller any more\n", access.UnknownToken}, {line, ""}, {"", access.UnknownToken}} {
		if err := h.useTokens([][]byte{[]byte(c.text)}); err != nil {
			t.Errorf("useTokens(%.20q) = %v", c.text, err)
		}
		if _, reason := h.Guard.Identify(caller); reason != c.reason {
			t.Errorf("%.20q: the caller is refused for %q, want %q", c.text, reason, c.reason)
		}
	}
}
