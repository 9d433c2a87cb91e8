package purge

import (
	"fmt"
	"math"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
)

// announce sends a register false news, with an epoch that was never raised.
func announce(r *Register, epoch uint64, scopes ...string) {
	for _, scope := range scopes {
		r.Apply(proto.Purge{Tenant: shop, Scope: scope, Epoch: epoch})
	}
}

// A node must not write an epoch from news to the store, and must not keep it with new objects. Otherwise later purges would not
// invalidate these objects.
func TestNewsRaisesNoEpoch(t *testing.T) {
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

// Many false stamps only cause a read of the store. They neither fill the memory nor invalidate the cache.
func TestAFloodOfNewsDropsNothing(t *testing.T) {
	p := newPeers(t, 1, func(o *Options) { o.MaxGenerations = 10 })
	r := p.registers[0]
	known := p.request(0, "tag:red").Epoch
	p.current(0)
	reads := p.store.Calls(fake.Get)
	for n := range uint64(100_000) {
		announce(r, known+1+n, fmt.Sprint("flood:", n))
	}
	if n := len(r.tenants[shop].announced); n > 10 {
		t.Errorf("%d scopes are remembered", n)
	}
	if _, err := r.Latest(t.Context(), shop); err != nil || !r.Alive(shop, known, "flood:0", "flood:99999", "tag:red") {
		t.Errorf("an object is invalid although it was not purged; error %v", err)
	}
	if n := p.store.Calls(fake.Get) - reads; n > 2 { // one read because there are many stamps, and one before the use
		t.Errorf("%d reads of the store", n)
	}
	r.Apply(proto.Purge{Tenant: "unknown", Scope: "x", Epoch: 7})
	if len(r.tenants) != 1 {
		t.Error("a register remembers news of a tenant that had no request")
	}
}

// News of a purge invalidates objects at once. A node does not have to read the store before it uses cached objects.
func TestNewsKillsAtOnce(t *testing.T) {
	p := newPeers(t, 2)
	before := p.current(1)
	reads := p.store.Calls(fake.Get)
	announce(p.registers[1], p.request(0, "tag:red").Epoch, "tag:red")
	purged := p.store.Calls(fake.Get) - reads
	if latest, err := p.registers[1].Latest(t.Context(), shop); err != nil || latest <= before || p.registers[1].Alive(shop, before, "tag:red") {
		t.Errorf("a purged object is used; the highest known epoch is %d, error %v", latest, err)
	}
	if n := p.store.Calls(fake.Get) - reads - purged; n != 0 {
		t.Errorf("%d reads of the store for the use of a cached object", n)
	}
}
