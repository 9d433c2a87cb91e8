package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/config"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

// logOutAtFullQuota starts nodes, fills their quota, and logs out everyone on the first, whose store is then slow.
func logOutAtFullQuota(t *testing.T, nodes int) *rig {
	r := makeRig(t, nodes, netsim.Options{})
	r.configure = func(c *config.Config) { c.Quota.Sessions = 50_000 }
	for _, n := range r.nodes {
		n.noGossip = true // no message tells the others of the logout
		n.start()
	}
	time.Sleep(10 * time.Second)
	first := r.nodes[0]
	for i := 0; ; i++ {
		_, err := first.running().sessions.Create(t.Context(), sessiondb.Draft{User: fmt.Sprint("old", i)})
		if quota.Refused(err) {
			break
		}
		noError(t, err)
	}
	first.faults.set(500*time.Millisecond, 0, false)
	_, err := logoutall.Of(first.running().sessions.Scope).LogoutAll(t.Context())
	noError(t, err)
	return r
}

func TestAnyNodeResumesTheCleanupAfterLogoutAll(t *testing.T) {
	for name, test := range map[string]struct {
		nodes     int
		interrupt func(*machine)
	}{
		"undisturbed": {1, func(*machine) {}},
		"crash":       {3, (*machine).crash},
		"shutdown":    {3, (*machine).leave},
		"restart":     {1, func(n *machine) { n.reboot(0) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := logOutAtFullQuota(t, test.nodes)
				time.Sleep(3 * time.Second)
				test.interrupt(r.nodes[0])
				r.nodes[0].faults.set(0, 0, false)
				time.Sleep(31 * time.Second)
				live, tombstones := 0, 0
				for key := range r.storedKeys() {
					switch {
					case key.Kind != proto.KindSession:
					case r.storedSession(key).End == nil:
						live++
					default:
						tombstones++
					}
				}
				if live > 0 || tombstones == 0 {
					t.Errorf("got %d sessions and %d tombstones, want only tombstones", live, tombstones)
				}
			})
		})
	}
}

func TestLogoutAllFreesTheQuotaBeforeItsCleanup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := logOutAtFullQuota(t, 1).nodes[0]
		n.crash()
		n.faults.set(0, 0, false)
		n.start()
		time.Sleep(7 * time.Second) // the node has measured its quota, and has not resumed the cleanup
		for i := range 100 {
			if _, err := n.running().sessions.Create(t.Context(), sessiondb.Draft{User: fmt.Sprint(i)}); err != nil {
				t.Fatalf("login %d = %v, want nil", i, err)
			}
		}
	})
}
