package embedded

import (
	"testing"

	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
)

// With another version of etcd, a workaround must return an error instead of panicking. The member then logs a warning,
// and runs without it.
func TestWorkaroundsReportUnknownEtcd(t *testing.T) {
	type otherKV struct {
		mvcc.KV
		store any
	}
	for _, inner := range []any{nil, 7, &struct{}{}, &struct{ b, mu, revMu, fifoSched, stopc int }{1, 2, 3, 4, 5}} {
		if err := paceCompactions(&otherKV{store: inner}, nil); err == nil {
			t.Errorf("paceCompactions on a %T = nil, want an error", inner)
		}
	}
	closeIdle, err := repairTransports(new(etcdserver.EtcdServer))
	if err == nil {
		t.Error("repairTransports without a transport = nil, want an error")
	}
	closeIdle()
}
