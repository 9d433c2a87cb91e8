package races

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestWaitsAreSummedOverNodesBoundedAndForgotten(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	cart, pay := Route{Method: "POST", Path: "/cart"}, Route{Method: "POST", Path: "/pay"}
	one, other := NewWaitLog(), NewWaitLog()
	one.Add("shop", Waiting{pay, Waits{Granted: 7}, now.Add(-Retention)})
	one.Add("shop", Waiting{pay, Waits{Granted: 1}, now})
	one.Add("shop", Waiting{cart, Waits{Granted: 1}, now.Add(-time.Hour)})
	one.Add("shop", Waiting{cart, Waits{GaveUp: 1}, now})
	other.Add("shop", Waiting{cart, Waits{Granted: 1}, now.Add(-time.Minute)})
	for i := range 2 * maxWaitingRoutes {
		one.Add("wiki", Waiting{Route{Path: strings.Repeat("/a", i)}, Waits{Granted: 1}, now})
	}

	got := SumWaits(slices.Concat(one.Routes("shop", now), other.Routes("shop", now)))
	if want := []Waiting{{cart, Waits{2, 1}, now}, {pay, Waits{1, 0}, now}}; !slices.Equal(got, want) {
		t.Errorf("SumWaits() = %v, want %v", got, want)
	}
	if got := len(one.Routes("wiki", now)); got != maxWaitingRoutes {
		t.Errorf("routes of a tenant = %d, want %d", got, maxWaitingRoutes)
	}
	one.Forget("wiki")
	if got := slices.Concat(one.Routes("wiki", now), one.Routes("shop", now.Add(Retention))); len(got) > 0 {
		t.Errorf("routes of a removed tenant, and of yesterday = %v, want none", got)
	}
}
