package httpcache

import (
	"testing"
	"time"

	"github.com/dunglas/httpsfv"
)

// See RFC 9211, section 2.
func TestCacheStatus(t *testing.T) {
	for _, test := range []struct {
		status Status
		want   string
	}{
		{Status{Cache: "node-1"}, "node-1; hit"},
		{Status{Cache: "node-1", TTL: 90 * time.Second, HasTTL: true}, "node-1; hit; ttl=90"},
		{
			Status{Cache: "a", TTL: -5 * time.Second, HasTTL: true, Detail: "stale while revalidating"},
			`a; hit; ttl=-5; detail="stale while revalidating"`,
		},
		{Status{Cache: "a", Forward: Stale, Stored: true, Collapsed: true}, "a; fwd=stale; stored; collapsed"},
		{
			Status{Cache: "1 a", Forward: URIMiss, Detail: `http://a/"\é`},
			`"1 a"; fwd=uri-miss; detail="http://a/\"\\??"`,
		},
	} {
		got := test.status.String()
		if got != test.want {
			t.Errorf("String() = %s, want %s", got, test.want)
		}
		if _, err := httpsfv.UnmarshalList([]string{got}); err != nil {
			t.Errorf("parse Cache-Status %s: %v", got, err)
		}
	}
}
