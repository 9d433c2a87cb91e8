package api

import (
	"bytes"
	"cmp"
	"net/http"
	"runtime/pprof"
	"strconv"
	"time"

	"klatch/internal/sys/clock"
	"klatch/internal/web/problem"
)

// maxProfileSeconds caps the duration of a CPU profile.
const maxProfileSeconds = 300

// getProfile serves a profile for go tool pprof. It avoids net/http/pprof, whose import would register the profiles on
// http.DefaultServeMux in every program that uses klatch.
func getProfile(w http.ResponseWriter, r *http.Request) {
	name := r.PathValue("name")
	switch profile := pprof.Lookup(name); {
	case name == "profile":
		profileCPU(w, r)
	case profile == nil:
		problem.NotFound(r.URL.Path).Write(w)
	case knownParameters(w, r):
		w.Header().Set("Content-Type", "application/octet-stream")
		_ = profile.WriteTo(w, 0) // fails only if the client is gone
	}
}

func profileCPU(w http.ResponseWriter, r *http.Request) {
	if !knownParameters(w, r, "seconds") {
		return
	}
	seconds, err := strconv.Atoi(cmp.Or(r.URL.Query().Get("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxProfileSeconds {
		problem.BadRequest("The parameter seconds must be a number from 1 to %d.", maxProfileSeconds).Write(w)
		return
	}
	lasts := time.Duration(seconds) * time.Second
	r, cancel := within(w, r, lasts+requestTimeout)
	defer cancel()
	var profile bytes.Buffer
	if err := pprof.StartCPUProfile(&profile); err != nil {
		problem.BadRequest("Another CPU profile is in progress. Try again later.").Write(w)
		return
	}
	err = clock.Sleep(r.Context(), lasts)
	pprof.StopCPUProfile()
	if err == nil {
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = profile.WriteTo(w)
	}
}
