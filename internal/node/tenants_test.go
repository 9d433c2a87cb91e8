package node

import (
	"net/http/httptest"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestCookiesWithoutSecureAreLoggedOnce(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	warn := warnOnce(zap.New(core))
	for range 3 {
		warn(httptest.NewRequest("GET", "/", nil))
	}
	if logs.Len() != 1 {
		t.Errorf("logged %d lines, want 1", logs.Len())
	}
}
