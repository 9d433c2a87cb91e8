//go:build e2e

package e2e

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"
)

// visit records when a request arrived, loaded its session and saved it, in Unix microseconds.
type visit struct {
	Node               string
	Came, Began, Ended int64
}

// Two clients update one session continuously through different nodes, so one request waits while the other holds the
// lease. The test measures handover latency, from the end of one request's save until the waiter has the lease and the
// session.
func TestHandoverLatencyBetweenNodes(t *testing.T) {
	t.Parallel()
	const each = 300
	cluster := startNodes(t, 2, "--session.locking", "exclusive")
	made := send(t, http.MethodPost, "http://"+cluster[0].app+"/app?attributes=2", "", []int{http.StatusCreated})
	visits := make([]visit, 2*each)
	var clients sync.WaitGroup
	for i, n := range cluster {
		clients.Go(func() {
			for j := range each {
				got, err := request(context.WithoutCancel(t.Context()), http.MethodPut, "http://"+n.app+"/app", "",
					"Cookie: klatch="+made.cookie)
				if err != nil || got.status != http.StatusOK || json.Unmarshal(got.body, &visits[i*each+j]) != nil {
					t.Errorf("%s: %+v, %v", n.name, got, err)
					return
				}
			}
		})
	}
	clients.Wait()
	if t.Failed() {
		return
	}
	slices.SortFunc(visits, func(a, b visit) int { return cmp.Compare(a.Began, b.Began) })
	var handOvers []time.Duration
	for i, next := range visits[1:] {
		if last := visits[i]; next.Node != last.Node && next.Came < last.Ended {
			// A slow node may timestamp the end of its save after the next request has taken the lease. Clamp such
			// negative differences to zero.
			handOvers = append(handOvers, time.Duration(max(next.Began-last.Ended, 0))*time.Microsecond)
		}
	}
	if len(handOvers) == 0 {
		t.Fatal("no lease moved between the nodes")
	}
	slices.Sort(handOvers)
	at := func(percent int) time.Duration { return handOvers[len(handOvers)*percent/100] }
	t.Logf("%d hand-overs in %d requests: p50 %s, p90 %s, p99 %s, max %s",
		len(handOvers), len(visits), at(50), at(90), at(99), handOvers[len(handOvers)-1])
}
