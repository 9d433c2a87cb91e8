package sessiondb

import (
	"errors"
	"testing"
	"time"

	"klatch/internal/sessiondb/locks"
	"klatch/internal/sessiondb/rules"
)

// Holding a lease counts as activity, unless the lease is passive.
func TestLeaseKeepsSessionAlive(t *testing.T) {
	for _, passive := range []bool{false, true} {
		onVirtualTime(t, func(o *Options) { o.Idle = 5 * time.Second }, func(t *testing.T, n *nodes) {
			l, err := n.all[0].Acquire(t.Context(), n.create(0, nil).ID(), locks.Options{Passive: passive})
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			if err := n.commit(l, "x", "1"); passive != errors.Is(err, rules.ErrGone) &&
				passive != errors.Is(err, rules.ErrLockLost) || !passive && err != nil {
				t.Errorf("passive = %t: Commit() = %v, want an error only if passive", passive, err)
			}
			n.release(l)
		})
	}
}
