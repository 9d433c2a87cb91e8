package console

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestReportsRefreshAfterIdlePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		all := reports{cluster: &fakeCluster{}}
		for range 3 {
			nodes := all.nodes(t.Context())
			if len(nodes) != 3 {
				t.Fatalf("got %d reports, want 3", len(nodes))
			}
			for _, n := range nodes {
				if n.Silent || !n.Ready || time.Since(n.Reported) > refreshEvery {
					t.Errorf("%s last reported at %s, want a fresh report", n.Name, n.Reported)
				}
			}
			time.Sleep(time.Hour)
		}
		all.calls.Wait()
	})
}
