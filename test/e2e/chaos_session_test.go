//go:build e2e && linux

package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// Node B deletes a session while a slow request for it runs on node A. A is partitioned and misses the invalidation,
// but the request's write must still be rejected.
func TestChaosLogoutWinsOverSlowSaveOnPartitionedNode(t *testing.T) {
	t.Parallel()
	n := startNetwork(t, 3)
	a, b := n.nodes[0], n.nodes[1]
	path, created := a.create(`{"x":0}`)
	loads := a.nearReads()
	slow := make(chan reply, 1)
	go func() {
		got, err := request(t.Context(), http.MethodPut, "http://"+a.app+"/app?name=x&value=1&sleep=2000", "",
			"Cookie: klatch="+created.session.Secret)
		if err != nil {
			t.Error(err)
		}
		slow <- got
	}()
	testkit.Eventually(t, maxWait, func() error {
		if a.nearReads() == loads {
			return errors.New("the slow request has not loaded its session")
		}
		return nil
	})
	split(n.nodes[:1], n.nodes[1:])
	if got := b.do(http.MethodDelete, path, "", []int{http.StatusNoContent}); !slices.Contains(got.unconfirmed,
		a.name) {
		t.Errorf("the partitioned node is not listed as unconfirmed: %v", got.unconfirmed)
	}
	if got := <-slow; got.status != http.StatusNotFound || got.cookie != "" {
		t.Errorf("the slow save got %+v, want a refusal", got)
	}
	heals(t, n)
	for _, node := range n.nodes {
		for _, level := range []string{"local", "session", "latest"} {
			node.do(http.MethodGet, path+"?consistency="+level, "", notFound)
		}
	}
}

// A user's sessions are revoked while one node is partitioned. After three seconds without gossip, that node
// revalidates every read against the store, and from then on it must reject the sessions too.
func TestChaosPartitionedNodeRejectsRevokedSessions(t *testing.T) {
	const sessions = 50
	t.Parallel()
	n := startNetwork(t, 3)
	deaf := n.nodes[2]
	var paths []string
	for i := range sessions {
		created := n.nodes[i%3].do(http.MethodPost, "/v1/sessions", `{"principal":"ann"}`, []int{http.StatusCreated})
		paths = append(paths, "/v1/sessions/"+created.session.ID)
	}
	for _, path := range paths {
		deaf.do(http.MethodGet, path, "", ok)
	}
	split(n.nodes[:2], n.nodes[2:])
	if got := n.nodes[1].do(http.MethodDelete, "/v1/principals/ann/sessions", "",
		[]int{http.StatusNoContent}); !slices.Contains(got.unconfirmed, deaf.name) {
		t.Errorf("the partitioned node is not listed as unconfirmed: %v", got.unconfirmed)
	}
	answered := time.Now()
	for _, path := range paths {
		n.nodes[0].do(http.MethodGet, path+"?consistency=local", "", notFound)
	}
	testkit.Eventually(t, maxWait, func() error {
		for _, path := range paths {
			got := deaf.do(http.MethodGet, path+"?consistency=local", "", []int{http.StatusOK, http.StatusNotFound})
			if got.status == http.StatusOK {
				return fmt.Errorf("%s accepts a session that was revoked", deaf.name)
			}
		}
		return nil
	})
	t.Logf("the partitioned node refused all %d sessions %s after the acknowledgment", sessions, time.Since(answered))
	heals(t, n)
}
