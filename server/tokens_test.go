package server

import (
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"klatch/internal/access"
	"klatch/internal/config"
	"klatch/internal/module"
	"klatch/internal/node"
	"klatch/internal/telemetry/health"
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

func TestRepeatedUnknownTokensAreAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		problems := health.New(zap.NewNop())
		h := &host{Host: module.Host{Parts: &node.Parts{Problems: problems}, Guard: access.NewGuard(zap.NewNop())}}
		go h.reportRefusals(t.Context())
		for _, step := range []struct {
			reason access.Reason
			times  int
			wait   time.Duration
			want   bool
		}{
			{access.NoToken, 100, 2 * time.Second, false},
			{access.OtherScope, 100, 2 * time.Second, false},
			{access.UnknownToken, 2, 2 * time.Second, false},
			{access.UnknownName, 1, 2 * time.Second, true},
			{access.UnknownToken, 0, time.Minute, false},
		} {
			for range step.times {
				h.Guard.Refuse("192.0.2.1:1", step.reason, "")
			}
			time.Sleep(step.wait)
			if got := problems.Has(health.TokensRefused); got != step.want {
				t.Errorf("after %+v: problem = %v, want %v", step, got, step.want)
			}
		}
	})
}
