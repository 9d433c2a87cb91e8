package clock

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestRoundsShortenAPauseToItsLastRound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const interval = 9
		rounds := NewRounds(interval)
		for now := range time.Duration(3 * interval) {
			for pause := time.Duration(-interval); pause < 3*interval; pause++ {
				want := pause
				for wait := time.Duration(1); wait <= pause; wait++ {
					if (now+wait)%interval == 0 {
						want = wait
					}
				}
				if got := rounds.Shorten(pause); got != want {
					t.Errorf("at %v, Shorten(%v) = %v, want %v", now, pause, got, want)
				}
				if got := (Rounds{}).Shorten(pause); got != pause {
					t.Errorf("without rounds, Shorten(%v) = %v, want it unchanged", pause, got)
				}
			}
			time.Sleep(time.Nanosecond)
		}
	})
}
