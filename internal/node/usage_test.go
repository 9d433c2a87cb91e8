package node

import (
	"context"
	"strconv"
	"testing"
	"time"

	"go.uber.org/zap"

	"klatch/internal/document"
	"klatch/internal/http/problem"
	"klatch/internal/record"
	"klatch/internal/record/quota"
	"klatch/internal/sessiondb"
	"klatch/proto"
	"klatch/store"
)

func TestNodeAppliesQuotas(t *testing.T) {
	n := startWithQuota(t, quota.Limits{Sessions: 1})
	if _, err := n.Sessions().Create(t.Context(), sessiondb.Draft{User: "ann"}); problem.Of(err).Name != "over-quota" {
		t.Errorf("Create() = %v, want over-quota", err)
	}
}

// startWithQuota starts a node on an empty store.
func startWithQuota(t *testing.T, limits quota.Limits) *Node {
	config := valid()
	config.Store = "memory:"
	config.Quota = limits
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func TestIdempotencyQuotaSparesDeletes(t *testing.T) {
	n := startWithQuota(t, quota.Limits{Idempotency: 1})
	once := func(key string) context.Context {
		return record.WithOperation(t.Context(), n.Documents().Operation(nil, key))
	}
	if _, _, err := n.Documents().Put(once("a"), "d", document.Draft{}, document.Condition{}); !quota.Refused(err) {
		t.Errorf("Put() with an idempotency key = %v, want it refused", err)
	}
	if err := n.Documents().Operation(nil, "b").Keep(t.Context(), &proto.Operation{}); !quota.Refused(err) {
		t.Errorf("Keep() = %v, want it refused", err)
	}
	absent := document.Condition{Absent: true}
	if _, _, err := n.Documents().Put(t.Context(), "d", document.Draft{}, absent); err != nil {
		t.Errorf("Put() = %v, want nil", err)
	}
	if _, _, err := n.Documents().Delete(once("c"), "d", document.Condition{}); err != nil {
		t.Errorf("Delete() with an idempotency key = %v, want nil", err)
	}
}

// The node that wrote these records has crashed, so no timer removes them.
func TestExpiredRecordsLeaveQuota(t *testing.T) {
	n := startWithQuota(t, quota.Limits{Sessions: 5000, Documents: 5000})
	past, payload := time.Now().Add(-time.Hour), make([]byte, 10_000)
	expiredSession := &proto.Session{
		Version: 1, Changed: 1, Created: past, LastAccess: past, Absolute: time.Minute, User: string(payload[:200]),
	}
	for i := range 50 {
		for kind, value := range map[proto.Kind][]byte{
			proto.KindDocument: (&proto.Document{Version: 1, Body: payload, Expires: past}).Encode(),
			proto.KindSession:  expiredSession.Encode(),
		} {
			key := proto.NewKey(proto.DefaultTenant, kind, strconv.Itoa(i))
			if _, err := n.storage.scans.Put(t.Context(), key, value, store.PutOptions{TTL: time.Hour}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, class := range []quota.Class{quota.Sessions, quota.Documents} {
		// The second charge does not fit the node's estimate, so it waits for a measurement.
		for _, bytes := range []int64{4000, 4000} {
			c := quota.Charge{Tenant: proto.DefaultTenant, Class: class, New: bytes}
			if err := n.records.Quotas.Admit(t.Context(), c); err != nil {
				t.Errorf("Admit(%v) = %v, want nil", c, err)
			}
			n.records.Quotas.Settle(true, c)
			n.records.Quotas.Invalidate(c.Tenant, proto.KindSession)
			n.records.Quotas.Invalidate(c.Tenant, proto.KindDocument)
		}
	}
}
