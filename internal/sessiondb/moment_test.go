package sessiondb

import (
	"testing"

	"klatch/internal/clock"
	"klatch/internal/sessiondb/rules"
)

func TestRulesShareTheClocksTolerance(t *testing.T) {
	if got, want := rules.ClockTolerance, clock.Tolerance; got != want {
		t.Errorf("rules.ClockTolerance = %s, want clock.Tolerance, %s", got, want)
	}
}
