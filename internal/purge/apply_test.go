package purge

import (
	"fmt"
	"math"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
)

// announce sends r forged notifications with an epoch that was never issued.
func announce(r *Register, epoch uint64, scopes ...string) {
	for _, scope := range scopes {
		r.Apply(proto.Purge{Tenant: shop, Scope: scope, Epoch: epoch})
	}
}

// An epoch from a notification must never be written to the store or assigned to new objects, or later purges would
// miss those objects.
func TestApplyDoesNotAdvanceEpoch(t *testing.T) {
	for _, scopes := range [][]string{{"tag:red"}, {whole}, {"", "tag:red", "tag:green"}} {
		for _, ahead := range []uint64{1, 1000, math.MaxUint64 - 1} {
			p := newPeers(t, 2)
			true1 := p.request(0, "tag:blue").Epoch
			p.current(1)
			announce(p.registers[1], true1+ahead, scopes...)
			if epoch := p.current(1); epoch != true1 {
				t.Errorf("%q %d ahead: new objects get epoch %d, but the store has %d", scopes, ahead, epoch, true1)
			}
			p.wants(true, true1, "tag:red")

			announce(p.registers[1], true1+ahead, scopes...)
			if epoch := p.request(1, "tag:red").Epoch; epoch != true1+1 {
				t.Errorf("%q %d ahead: the next purge has epoch %d, want %d", scopes, ahead, epoch, true1+1)
			}
			p.wants(false, true1, "tag:red")
			p.wants(true, true1+1, "tag:red")
		}
	}
}

// A flood of forged purges only triggers a store read. It must not exhaust memory or invalidate the cache.
func TestApplyToleratesFlood(t *testing.T) {
	p := newPeers(t, 1, func(o *options) { o.MaxGenerations = 10 })
	r := p.registers[0]
	known := p.request(0, "tag:red").Epoch
	p.current(0)
	reads := p.store.Calls(fake.Get)
	for n := range uint64(100_000) {
		announce(r, known+1+n, fmt.Sprint("flood:", n))
	}
	if n := len(r.tenants[shop].announced); n > 10 {
		t.Errorf("announced scopes = %d, want at most 10", n)
	}
	if _, err := r.Latest(t.Context(), shop); err != nil || !r.Alive(shop, known, "flood:0", "flood:99999", "tag:red") {
		t.Errorf("unpurged object is not alive (Latest error: %v)", err)
	}
	if n := p.store.Calls(fake.Get) - reads; n > 2 { // one triggered by the flood, one by Latest
		t.Errorf("store reads = %d, want at most 2", n)
	}
	r.Apply(proto.Purge{Tenant: "unknown", Scope: "x", Epoch: 7})
	if len(r.tenants) != 1 {
		t.Error("Apply added a tenant that has had no requests")
	}
}

// A purge notification invalidates objects immediately, without a store read.
func TestApplyInvalidatesImmediately(t *testing.T) {
	p := newPeers(t, 2)
	before := p.current(1)
	reads := p.store.Calls(fake.Get)
	announce(p.registers[1], p.request(0, "tag:red").Epoch, "tag:red")
	purged := p.store.Calls(fake.Get) - reads
	latest, err := p.registers[1].Latest(t.Context(), shop)
	if err != nil || latest <= before || p.registers[1].Alive(shop, before, "tag:red") {
		t.Errorf("Latest = %d, %v, want a newer epoch that invalidates the object", latest, err)
	}
	if n := p.store.Calls(fake.Get) - reads - purged; n != 0 {
		t.Errorf("store reads on a cache hit = %d, want 0", n)
	}
}
