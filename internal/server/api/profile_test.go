package api

import (
	"net/http"
	"strings"
	"testing"
)

func TestANodeAnswersProfiles(t *testing.T) {
	r := newRig(t)
	for _, name := range []string{"heap", "profile?seconds=1"} {
		if a := r.expect(http.StatusOK, http.MethodGet, "/debug/pprof/"+name, ""); !strings.HasPrefix(a.text, "\x1f\x8b") {
			t.Errorf("%s is not compressed as go tool pprof expects it: %.20q", name, a.text)
		}
	}
	r.expect(http.StatusBadRequest, http.MethodGet, "/debug/pprof/profile?seconds=301", "")
	r.expect(http.StatusNotFound, http.MethodGet, "/debug/pprof/cmdline", "")
}
