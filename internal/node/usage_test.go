package node

import (
	"errors"
	"testing"

	"go.uber.org/zap"

	"klatch/internal/keyspace"
	"klatch/internal/record/quota"
	"klatch/internal/session"
	"klatch/internal/web/problem"
	"klatch/proto"
)

func TestNodeAppliesQuotas(t *testing.T) {
	config := valid()
	config.Store, config.Quota = "memory:", quota.Limits{Sessions: 1, Redis: 3 << 20}
	n, err := Start(t.Context(), config, NewServers(), "test", zap.NewNop())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.stop(t.Context()) })
	for _, step := range []struct {
		key  string
		want error
	}{{"a", nil}, {"b", quota.ErrExceeded}} {
		value := &keyspace.Value{Type: proto.StringValue, Members: [][]byte{make([]byte, 2<<20)}}
		err := n.values.Do(t.Context(), func(u *keyspace.Txn) error { return u.Set(0, []byte(step.key), value) })
		if !errors.Is(err, step.want) {
			t.Errorf("setting %s to 2 MiB: got %v, want %v", step.key, err, step.want)
		}
	}
	evictAll := quota.Reclaim{Tenant: proto.DefaultTenant, Policy: quota.AllKeysLRU}
	if usage, err := n.reclaimValues(t.Context(), evictAll); err != nil || usage[quota.Redis] == 0 {
		t.Errorf("without a Redis listener, reclaimValues() = %v, %v, want no eviction", usage, err)
	}
	if _, err := n.sessions.Create(t.Context(), session.Draft{User: "ann"}); problem.Of(err).Name != "over-quota" {
		t.Errorf("Create() = %v, want over-quota", err)
	}
}

func TestDescribeUsage(t *testing.T) {
	got := describeUsage([]quota.Tenant{
		{Name: "shop", Usage: quota.Usage{quota.Sessions: 1 << 20, quota.Redis: 5 << 20}},
		{Name: "blog", Usage: quota.Usage{quota.Sessions: 1 << 19}},
	})
	if want := "sessions 1.5 MiB, redis 5.0 MiB. Largest tenants: shop 6.0 MiB, blog 0.5 MiB."; got != want {
		t.Errorf("describeUsage() = %q, want %q", got, want)
	}
}
