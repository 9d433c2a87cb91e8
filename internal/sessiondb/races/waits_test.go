package races

import (
	"slices"
	"testing"
	"time"
)

func TestWaitsAreSummedOverNodesBoundedAndForgotten(t *testing.T) {
	now := time.Unix(1_800_000_000, 0)
	cart, pay := Route{Method: "POST", Path: "/cart"}, Route{Method: "POST", Path: "/pay"}
	name := func(route uint64) Route { return []Route{cart, pay, cart}[route%3] } // two paths have one pattern
	one, other := NewWaitLog(), NewWaitLog()
	one.Add("shop", Pair{1, 0}, Waits{Granted: 7}, now.Add(-Retention))
	one.Add("shop", Pair{1, 0}, Waits{Granted: 1, Seconds: 1}, now)
	one.Add("shop", Pair{0, 1}, Waits{Granted: 1, Seconds: 1}, now.Add(-time.Hour))
	one.Add("shop", Pair{2, 1}, Waits{GaveUp: 1, Seconds: 8}, now)
	other.Add("shop", Pair{0, 1}, Waits{Granted: 1, Seconds: 3}, now.Add(-time.Minute))
	for i := range uint64(2 * maxWaitingRoutes) {
		one.Add("wiki", Pair{i, i}, Waits{Granted: 1}, now)
	}

	got := SumWaits(slices.Concat(one.Routes("shop", now, name), other.Routes("shop", now, name)))
	want := []Waiting{{cart, pay, Waits{2, 1, 12}, now}, {pay, cart, Waits{1, 0, 1}, now}}
	if !slices.Equal(got, want) || got[0].Mean() != 4*time.Second {
		t.Errorf("SumWaits() = %+v, want %+v", got, want)
	}
	if got := len(one.Routes("wiki", now, name)); got != maxWaitingRoutes {
		t.Errorf("routes of a tenant = %d, want %d", got, maxWaitingRoutes)
	}
	one.Forget("wiki")
	if got := slices.Concat(one.Routes("wiki", now, name), one.Routes("shop", now.Add(Retention), name)); len(got) > 0 {
		t.Errorf("routes of a removed tenant, and of yesterday = %v, want none", got)
	}
}
