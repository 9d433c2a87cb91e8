//go:build e2e

package couchbase

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"klatch"
	"klatch/internal/testkit"
	"klatch/session"
)

// latest reads from the store, and does not count as activity.
var latest = session.LoadOptions{Latest: true, Passive: true}

// runSessionScenarios starts three nodes on the store at url, and uses sessions through all of them.
func runSessionScenarios(t *testing.T, url string) {
	c := startCluster(t, url)
	survivor := c.create(t, session.Draft{Values: map[string]any{"n": 7}})
	for _, scenario := range []struct {
		name string
		run  func(cluster, *testing.T)
	}{
		{"ConcurrentChangesAreMerged", cluster.concurrentChangesAreMerged},
		{"LockSerializesIncrements", cluster.lockSerializesIncrements},
		{"LogoutWinsOverSlowSave", cluster.logoutWinsOverSlowSave},
		{"LogoutUserEndsEverySession", cluster.logoutUserEndsEverySession},
		{"TimeoutsHoldOnAllNodes", cluster.timeoutsHoldOnAllNodes},
	} {
		t.Run(scenario.name, func(t *testing.T) { scenario.run(c, t) })
	}
	t.Run("SessionSurvivesRestartOfAllNodes", func(t *testing.T) {
		c.close(t)
		startCluster(t, url).wantValue(t, survivor, "n", 7)
	})
}

type cluster []*klatch.Node

func startCluster(t *testing.T, url string) (c cluster) {
	t.Cleanup(func() { c.close(t) })
	for range 3 {
		node, err := klatch.Open(klatch.Config{Application: "default", Store: url})
		if err != nil {
			t.Fatal(err)
		}
		c = append(c, node)
	}
	for _, node := range c {
		testkit.WaitFor(t, maxWait, "a ready node", node.Ready)
	}
	return c
}

func (c cluster) close(t *testing.T) {
	for _, node := range c {
		if err := node.Close(); err != nil {
			t.Errorf("Close() = %v, want nil", err)
		}
	}
}

func (c cluster) create(t *testing.T, draft session.Draft) (id string) {
	t.Helper()
	s, _, err := c[0].Sessions().Create(t.Context(), draft)
	if err != nil {
		t.Fatalf("Create() = %v, want nil", err)
	}
	return s.ID()
}

func (c cluster) wantValue(t *testing.T, id, key string, want int) {
	t.Helper()
	for i, node := range c {
		s, err := node.Sessions().Load(t.Context(), id, latest)
		if err != nil {
			t.Fatalf("Load() on node %d = %v, want nil", i, err)
		}
		if got, err := session.Get[int](s, key); got != want || err != nil {
			t.Errorf("%s on node %d = %d, %v, want %d", key, i, got, err, want)
		}
	}
}

// gone returns an error if any node, with or without its cache, still finds the session.
func (c cluster) gone(ctx context.Context, id string) error {
	for i, node := range c {
		for _, opts := range []session.LoadOptions{{Passive: true}, latest} {
			if _, err := node.Sessions().Load(ctx, id, opts); !errors.Is(err, session.ErrNotFound) {
				return fmt.Errorf("Load(%+v) on node %d = %v, want ErrNotFound", opts, i, err)
			}
		}
	}
	return nil
}

// concurrently runs n requests at once, spread over the nodes.
func (c cluster) concurrently(t *testing.T, n int, request func(i int, m *session.Manager) (*session.Session, error)) {
	var requests sync.WaitGroup
	for i := range n {
		requests.Go(func() {
			if _, err := request(i, c[i%len(c)].Sessions()); err != nil {
				t.Errorf("request %d = %v, want nil", i, err)
			}
		})
	}
	requests.Wait()
}

func (c cluster) concurrentChangesAreMerged(t *testing.T) {
	const requests = 20
	id := c.create(t, session.Draft{})
	c.concurrently(t, requests, func(i int, m *session.Manager) (*session.Session, error) {
		return m.Update(t.Context(), id, session.LoadOptions{}, func(s *session.Session) error {
			return s.Set(fmt.Sprint("a", i), i+1)
		})
	})
	for i := range requests {
		c.wantValue(t, id, fmt.Sprint("a", i), i+1)
	}
}

func (c cluster) lockSerializesIncrements(t *testing.T) {
	const requests = 12
	id := c.create(t, session.Draft{Values: map[string]any{"n": 0}})
	c.concurrently(t, requests, func(_ int, m *session.Manager) (*session.Session, error) {
		var opts session.LoadOptions
		return m.UpdateLocked(t.Context(), id, opts, func(_ context.Context, s *session.Session) error {
			n, err := session.Get[int](s, "n")
			return errors.Join(err, s.Set("n", n+1))
		})
	})
	c.wantValue(t, id, "n", requests)
}

func (c cluster) logoutWinsOverSlowSave(t *testing.T) {
	id := c.create(t, session.Draft{})
	_, err := c[0].Sessions().Update(t.Context(), id, session.LoadOptions{}, func(s *session.Session) error {
		return errors.Join(c[1].Sessions().Delete(t.Context(), id), s.Set("late", 1))
	})
	if !errors.Is(err, session.ErrGone) && !errors.Is(err, session.ErrNotFound) {
		t.Errorf("Update() during a logout = %v, want ErrGone or ErrNotFound", err)
	}
	if err := c.gone(t.Context(), id); err != nil {
		t.Error(err)
	}
}

func (c cluster) logoutUserEndsEverySession(t *testing.T) {
	login := func(user string) string {
		id := c.create(t, session.Draft{User: user, Values: map[string]any{"n": 1}})
		c.wantValue(t, id, "n", 1) // caches it on every node
		return id
	}
	phone, laptop, other := login("ann"), login("ann"), login("bob")
	if err := c[1].Sessions().LogoutUser(t.Context(), "ann"); err != nil {
		t.Fatalf("LogoutUser() = %v, want nil", err)
	}
	if err := errors.Join(c.gone(t.Context(), phone), c.gone(t.Context(), laptop)); err != nil {
		t.Error(err)
	}
	c.wantValue(t, other, "n", 1)
}

// Couchbase reads an expiry above 30 days as a timestamp, so the long timeouts lie on both sides of that.
func (c cluster) timeoutsHoldOnAllNodes(t *testing.T) {
	const day = 24 * time.Hour
	var lasting []string
	for _, timeout := range []time.Duration{29 * day, 31 * day, session.Never} {
		draft := session.Draft{IdleTimeout: timeout, AbsoluteTimeout: timeout, Values: map[string]any{"n": 1}}
		lasting = append(lasting, c.create(t, draft))
	}
	short := c.create(t, session.Draft{AbsoluteTimeout: time.Second})
	testkit.Eventually(t, maxWait, func() error { return c.gone(t.Context(), short) })
	for _, id := range lasting {
		c.wantValue(t, id, "n", 1)
	}
}
