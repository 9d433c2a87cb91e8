package purge

import (
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

const staleBound = 10 * time.Second

// stalePeers returns two registers, of which the first allows stale objects and has been verifying for a while.
func stalePeers(t *testing.T) (*peers, *Register) {
	p := newPeers(t, 2)
	p.registers[0].AllowStale(shop, staleBound)
	time.Sleep(2 * staleBound)
	synctest.Wait()
	return p, p.registers[0]
}

// A node notices a partition only after MaxLag, which must count toward the bound.
func TestAllowStaleCountsFromTheStartOfAPartition(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := stalePeers(t)
		p.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		time.Sleep(cluster.MaxLag)
		p.outOfSync.Store(true)
		time.Sleep(staleBound - cluster.MaxLag - 2*maxVerifyInterval)
		if _, err := r.Latest(t.Context(), shop); err != nil {
			t.Errorf("Latest() within the bound = %v, want nil", err)
		}
		time.Sleep(2 * maxVerifyInterval)
		if _, err := r.Latest(t.Context(), shop); err == nil {
			t.Error("Latest() succeeded at the end of the bound")
		}
	})
}

func TestAllowStaleCachesOtherObjectsAfterAnUnverifiedPurge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, _ := stalePeers(t)
		p.request(1, "tea")
		p.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		if !p.alive(0, p.current(0), "coffee") {
			t.Error("a new object in another scope is not alive")
		}
	})
}

func TestRereadOverridesAllowStale(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, r := stalePeers(t)
		epoch := p.current(0)
		p.deaf.Store(true)
		p.request(1, "tea")
		r.Reread(shop)
		p.wants(false, epoch, "tea")
	})
}
