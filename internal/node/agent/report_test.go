package agent

import (
	"testing"

	"go.uber.org/zap"

	"klatch/internal/record/quota"
	"klatch/internal/telemetry/health"
)

func TestDescribeUsage(t *testing.T) {
	got := describeUsage([]quota.Tenant{
		{Name: "shop", Usage: quota.Usage{quota.Sessions: 1 << 20, quota.Documents: 5 << 20}},
		{Name: "blog", Usage: quota.Usage{quota.Sessions: 1 << 19}},
	})
	if want := "sessions 1.5 MiB, documents 5.0 MiB. Largest tenants: shop 6.0 MiB, blog 512 KiB."; got != want {
		t.Errorf("describeUsage() = %q, want %q", got, want)
	}
}

func TestActiveProblemsJoinsTheLinesOfACause(t *testing.T) {
	problems := health.New(zap.NewNop())
	problems.Set(health.StoreDown, "failed to connect:\n\tdb1: refused")
	if got, want := ActiveProblems(problems)[0].Text, "failed to connect: db1: refused"; got != want {
		t.Errorf("text = %q, want %q", got, want)
	}
}
