package api

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestKeyringInstallRejectsRemoteCleartext(t *testing.T) {
	admin := newRig(t).api.Admin(nil)
	for name, tt := range map[string]struct {
		from      string
		encrypted bool
		clear     bool
	}{
		"another machine":        {"192.0.2.1:1000", false, true},
		"another machine by TLS": {"192.0.2.1:1000", true, false},
		"this machine":           {"127.0.0.1:1000", false, false},
		"this machine, by IPv6":  {"[::1]:1000", false, false},
	} {
		request := httptest.NewRequest(http.MethodPost, "/v1/keyring/install",
			strings.NewReader(`{"secret":"no secret"}`))
		request.Header.Set("Content-Type", "application/json")
		request.Host, request.RemoteAddr = "localhost", tt.from
		if tt.encrypted {
			request.TLS = &tls.ConnectionState{}
		}
		resp := httptest.NewRecorder()
		admin.ServeHTTP(resp, request)
		clear := strings.Contains(resp.Body.String(), "in clear text: do not use it")
		if resp.Code != http.StatusBadRequest || clear != tt.clear {
			t.Errorf("%s: got %d %s, want 400 with clear-text warning = %t", name, resp.Code, resp.Body, tt.clear)
		}
	}
}
