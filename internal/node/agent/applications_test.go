package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestApplicationsOutlastFloodOfAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var all Applications
		shop := Application{netip.MustParseAddr("10.0.0.1"), "shop"}
		run := func(floodPerSecond int) []Application {
			for second := range 20 {
				all.Note(fmt.Sprint("10.0.0.1:", 1000+second), "shop")
				for i := range floodPerSecond {
					all.Note(fmt.Sprintf("[2001:db8::%x:%x]:1", second, i), "hostile")
				}
				time.Sleep(time.Second)
			}
			return all.Connected()
		}
		if got := run(1000); len(got) != MaxApplications || !slices.Contains(got, shop) {
			t.Errorf("Connected() = %v, want %d that include %v", got, MaxApplications, shop)
		}
		if got := run(0); !slices.Equal(got, []Application{shop}) {
			t.Errorf("Connected() after the flood = %v, want only %v", got, shop)
		}
	})
}

func BenchmarkApplicationsNote(b *testing.B) {
	b.ReportAllocs()
	var all Applications
	for b.Loop() {
		all.Note("10.0.0.1:40000", "shop")
	}
}
