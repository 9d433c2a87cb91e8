package agent

import (
	"testing"

	"klatch/internal/record/quota"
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
