package redis

import (
	"fmt"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/store"
)

// A client of the third node caches a counter that the first one increments.
func TestTrackingSurvivesLostInvalidations(t *testing.T) {
	partition := func(s *site, _ *member) {
		s.network.Partition([]netip.AddrPort{netsim.Addr(1), netsim.Addr(2)}, []netip.AddrPort{netsim.Addr(3)})
	}
	for name, fault := range map[string]func(*site, *member){
		"partition": partition,
		"isolation": func(s *site, m *member) {
			partition(s, m)
			m.Inject(anyMethod, fake.Fail(store.ErrUnavailable))
		},
	} {
		t.Run(name, func(t *testing.T) {
			onSite(t, 1, func(t *testing.T, s *site) {
				all := []*member{s.start(1, serving), s.start(2, serving), s.start(3, serving)}
				s.await(all...)
				writer := all[0].connect()
				writer.expect("SET n 0", "OK")
				var cached atomic.Bool
				tracker := all[2].port.values.NewTracker(func(string) { cached.Store(false) })
				defer tracker.Close()
				read := func() {
					cached.Store(true)
					if _, err := tracker.Get(t.Context(), nil, 0, []byte("n")); err != nil {
						cached.Store(false)
					}
				}
				read()
				time.Sleep(3 * cluster.MaxLag)
				if !cached.Load() {
					t.Error("got an invalidation in a healthy cluster, want none")
				}
				all[2].port.host.Records.RaiseBarrier()
				time.Sleep(time.Second)
				if cached.Load() {
					t.Error("got no invalidation after a staleness barrier, want one")
				}
				read()
				fault(s, all[2])
				for i := 1; i <= 40; i++ {
					if i == 30 {
						s.network.Heal()
					}
					writer.expect("INCR n", fmt.Sprint(i))
					time.Sleep(300 * time.Millisecond)
					if cached.Load() {
						t.Fatalf("got no invalidation within 300 ms of write %d, want one", i)
					}
					read()
					time.Sleep(time.Duration(i) * 20 * time.Millisecond)
				}
			})
		})
	}
}
