package api

import (
	"bytes"
	"cmp"
	"runtime/pprof"
	"strconv"
	"time"

	"klatch/internal/clock"
	"klatch/internal/http/problem"
)

// maxProfileSeconds caps the duration of a CPU profile.
const maxProfileSeconds = 300

// getProfile serves a profile for go tool pprof. It avoids net/http/pprof, whose import would register the profiles on
// http.DefaultServeMux in every program that uses klatch.
func (c Call) getProfile() error {
	name := c.Request.PathValue("name")
	if name == "profile" {
		return c.profileCPU()
	}
	profile := pprof.Lookup(name)
	if profile == nil {
		return c.notFound()
	}
	if err := c.knownParameters(); err != nil {
		return err
	}
	c.SetHeader("Content-Type", "application/octet-stream")
	_ = profile.WriteTo(c.W, 0) // fails only if the client is gone
	return nil
}

func (c Call) profileCPU() error {
	if err := c.knownParameters("seconds"); err != nil {
		return err
	}
	seconds, err := strconv.Atoi(cmp.Or(c.query.Get("seconds"), "30"))
	if err != nil || seconds < 1 || seconds > maxProfileSeconds {
		return problem.BadRequest("The parameter seconds must be a number from 1 to %d.", maxProfileSeconds)
	}
	lasts := time.Duration(seconds) * time.Second
	defer c.SetTimeout(lasts + requestTimeout)()
	var profile bytes.Buffer
	if err := pprof.StartCPUProfile(&profile); err != nil {
		return problem.BadRequest("Another CPU profile is in progress. Try again later.")
	}
	err = clock.Sleep(c.Context(), lasts)
	pprof.StopCPUProfile()
	if err == nil {
		c.SetHeader("Content-Type", "application/octet-stream")
		_, _ = profile.WriteTo(c.W)
	}
	return nil
}
