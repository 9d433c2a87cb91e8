package couchbase

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/couchbase/gocb/v2"
)

func TestServerIsNotStalledByARebalance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for took, want := range map[time.Duration]bool{5 * time.Millisecond: false, durableFloor: true} {
			var server serverState
			end := server.beginWrite()
			time.Sleep(took)
			end(gocb.ErrDurabilityAmbiguous)
			if got := server.stalled.Load(); got != want {
				t.Errorf("stalled = %t after a write that became ambiguous in %v, want %t", got, took, want)
			}
		}
	})
}
