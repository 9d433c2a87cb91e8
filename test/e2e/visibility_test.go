//go:build e2e && manual

package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// TestVisibility counts the rounds in which a read misses an acknowledged write. A round changes a new session, waits
// for all responses, and reads the session on both nodes at once, without a version token.
//
// It needs an idle machine, because a writer stops waiting for a peer that has stalled.
func TestVisibility(t *testing.T) {
	const rounds = 150
	for _, mode := range []struct {
		name  string
		flags []string
	}{{"default", nil}, {"confirmed", []string{"--near.confirm-writes=true"}}} {
		t.Run(mode.name, func(t *testing.T) {
			cluster := startNodes(t, 2, mode.flags...)
			for _, changes := range []int{20, 1} {
				var missed int
				var took []time.Duration
				for range rounds {
					complete, writing := cluster.changeAndRead(changes)
					took = append(took, writing)
					if !complete {
						missed++
					}
				}
				slices.Sort(took)
				t.Logf("%2d parallel changes: %d of %d rounds missed one; median time to write %v",
					changes, missed, rounds, took[rounds/2].Round(time.Microsecond))
				switch {
				case mode.flags != nil && missed > 0:
					t.Errorf("%d rounds missed a confirmed change, want none", missed)
				case missed*50 >= rounds:
					t.Errorf("%d of %d rounds missed a change, want under 2 %%", missed, rounds)
				}
			}
		})
	}
}

// changeAndRead caches a new session on all nodes, and sets attributes in parallel requests that alternate between the
// nodes. It reports whether every node then serves them all, and how long the writes took.
func (all nodes) changeAndRead(changes int) (complete bool, writing time.Duration) {
	t := all[0].t
	path, _ := all[0].create(`{}`)
	call := func(n *node, method, body string) reply {
		got, err := request(t.Context(), method, "http://"+n.API+path, body)
		if err != nil || got.status != http.StatusOK {
			t.Errorf("%s on %s: status %d, %v, want 200", method, n.Name, got.status, err)
		}
		return got
	}
	for _, n := range all {
		call(n, http.MethodGet, "")
	}
	var requests sync.WaitGroup
	began := time.Now()
	for i := range changes {
		requests.Go(func() { call(all[i%len(all)], http.MethodPatch, fmt.Sprintf(`{"a%d":1}`, i)) })
	}
	requests.Wait()
	writing = time.Since(began)

	var stale atomic.Bool
	for _, n := range all {
		requests.Go(func() {
			var attributes map[string]int
			err := json.Unmarshal(call(n, http.MethodGet, "").session.Attributes, &attributes)
			if err != nil || len(attributes) != changes {
				stale.Store(true)
			}
		})
	}
	requests.Wait()
	return !stale.Load(), writing
}
