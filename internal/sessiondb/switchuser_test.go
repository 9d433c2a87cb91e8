package sessiondb

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
)

// A login waits for the lock, whose holder logs in first. Otherwise an attacker who has fixated the session could take
// over the victim's values.
func TestLoginWaitingForLockDoesNotFollowRotation(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, map[string]string{"x": "0"}).ID()
		attacker, lease := n.load(1, id), n.acquire(0, id)
		var running sync.WaitGroup
		running.Go(func() {
			attacker.Set("y", Bytes([]byte("1")))
			if _, err := n.all[1].Rotate(t.Context(), attacker, Login{User: "mallory"}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		victim := lease.Session
		n.authenticate(victim)
		victim.Set("card", Bytes([]byte("4000")))
		if _, err := n.all[0].Rotate(t.Context(), victim, Login{User: "ann"}); err != nil {
			t.Error(err)
		}
		n.release(lease)
		running.Wait()
		n.expectContent(n.load(2, attacker.ID()), map[string]string{"x": "0", "y": "1"})
		if got := n.devices(2, "ann"); !slices.Equal(got, []string{victim.ID()}) {
			t.Errorf("ann has the sessions %v, want %s", got, victim.ID())
		}
	})
}
