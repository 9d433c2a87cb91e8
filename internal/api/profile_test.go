package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestProfileEndpoints(t *testing.T) {
	r := newRig(t)
	for _, name := range []string{"heap", "profile?seconds=1"} {
		a := r.expect(http.StatusOK, http.MethodGet, "/debug/pprof/"+name, "")
		if !strings.HasPrefix(a.text, "\x1f\x8b") {
			t.Errorf("profile %s = %.20q, want gzip data", name, a.text)
		}
	}
	r.expect(http.StatusBadRequest, http.MethodGet, "/debug/pprof/profile?seconds=301", "")
	r.expect(http.StatusNotFound, http.MethodGet, "/debug/pprof/cmdline", "")
}
