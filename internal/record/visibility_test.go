package record

import (
	"testing"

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
