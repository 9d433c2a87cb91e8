package purge

import (
	"fmt"
	"testing"
)

func TestTrimLogsKeepsWhatRenewHasNotSeen(t *testing.T) {
	const limit = loggedCompactions * 32
	p := newPeers(t, 1, logged(32))
	r := p.registers[0]
	flood := func(name string) (epoch uint64) {
		for i := range 2 * limit {
			epoch = p.request(0, fmt.Sprint(name, i), "hot").Epoch
		}
		return epoch
	}
	renewed := flood("first")
	r.TrimLogs(func() { flood("second") })
	if _, alive := r.Advance(shop, renewed, "other"); !alive {
		t.Error("an object that was renewed is invalid, want it to be alive")
	}
	for epoch, scope := range map[uint64]string{0: "first0", renewed: "second0"} {
		if _, alive := r.Advance(shop, epoch, scope); alive {
			t.Errorf("%s is alive, want it to be purged", scope)
		}
	}
	r.TrimLogs(func() {})
	if excess, length := r.LogExcess(), len(r.tenant(shop).log.entries); excess != 0 || length > 4*limit {
		t.Errorf("the log has %d entries and an excess of %d, want at most %d and none", length, excess, 4*limit)
	}
}
