package record

import (
	"testing"
	"time"

	"klatch/proto"
)

func TestSupersededReportsOnlyEntriesInUse(t *testing.T) {
	for _, read := range []bool{false, true} {
		for _, order := range []string{"ri", "ir"} { // of the replica and its own invalidation
			runReplicated(t, func(t *testing.T, f *replicaFixture) {
				got, want := 0, 0
				f.engine.Superseded = func(proto.Sender) { got++ }
				f.peerWrite(at(2, "two"))()
				if read {
					f.expect(order, f.get(Want{}), "two")
					want = 1
				}
				deliver := f.peerWrite(at(3, "three"))
				for _, message := range order {
					if message == 'r' {
						deliver()
					} else {
						f.engine.Apply(peer, proto.Invalidate{Key: f.key, Version: 3})
					}
				}
				if got != want {
					t.Errorf("%s, entry read: %t: got %d calls of Superseded, want %d", order, read, got, want)
				}
			})
		}
	}
}

func TestGetCatchesUpBeforeItReadsTheCache(t *testing.T) {
	runReplicated(t, func(_ *testing.T, f *replicaFixture) {
		f.storeWrite(at(1, "one"))
		f.expect("first read", f.get(Want{}), "one")
		f.storeWrite(at(2, "two"))
		f.engine.CatchUp = func(time.Time) { f.engine.Apply(peer, proto.Invalidate{Key: f.key, Version: 2}) }
		f.expect("read with an invalidation in the backlog", f.get(Want{}), "two")
	})
}
