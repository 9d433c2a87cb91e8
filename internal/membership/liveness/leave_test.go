package liveness

import (
	"sync/atomic"
	"testing"
	"testing/synctest"

	"klatch/store/memory"
)

// A peer may have lost the warning of a write that is still in flight, and a node that has left cannot repeat it.
func TestLeaveWithUnsettledWritesIsReportedAsMissed(t *testing.T) {
	for _, unsettled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			backing := memory.New(memory.Options{})
			defer backing.Close()
			var missed atomic.Bool
			staying := options(backing, "n1", 1)
			staying.Missed = func() { missed.Store(true) }
			defer Start(staying).Close()
			leaving := options(backing, "n2", 2)
			leaving.Unsettled = func() bool { return unsettled }
			m := Start(leaving)
			defer m.Close()
			wait(2 * checkInterval)
			if err := m.Leave(t.Context()); err != nil {
				t.Fatal(err)
			}
			wait(checkInterval)
			if got := missed.Load(); got != unsettled {
				t.Errorf("unsettled %t: reported as missed = %t, want %t", unsettled, got, unsettled)
			}
		})
	}
}
