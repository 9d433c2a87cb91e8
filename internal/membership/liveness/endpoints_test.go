package liveness

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func TestEndpointsFollowTheNodesAndOutlastAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := fake.NewStore(memory.New(memory.Options{}))
		serve := func(name string, incarnation uint64, address string) *Monitor {
			opts := options(backing, name, incarnation)
			opts.API = func() proto.APIEndpoint { return proto.APIEndpoint{Address: address} }
			m := Start(opts)
			t.Cleanup(m.Close)
			return m
		}
		first := serve("n1", 1, "a:1")
		expect := func(after time.Duration, want ...string) {
			t.Helper()
			wait(after)
			var got []string
			for _, e := range first.Endpoints() {
				got = append(got, e.Address)
			}
			if !slices.Equal(got, want) {
				t.Errorf("got endpoints %q, want %q", got, want)
			}
		}
		start(t, backing, "library", 1)
		second := serve("n2", 1, "b:1")
		third := serve("n3", 1, "c:1")
		expect(2*checkInterval, "a:1", "b:1", "c:1")

		second.Close()
		serve("n2", 2, "b:2")
		expect(2*checkInterval, "a:1", "b:2", "c:1")

		third.Close()
		expect(2*recordTTL, "a:1", "b:2")

		backing.Inject(fake.Get|fake.Put, func(*fake.Op) error { return store.ErrUnavailable })
		expect(2*endpointAge, "a:1", "b:2")
	})
}
