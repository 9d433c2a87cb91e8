package console

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestExpiryShowsFreshTTLAsGiven(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const elapsed = 100 * time.Millisecond
		for ttl, want := range map[time.Duration]string{
			7 * 24 * time.Hour: "in 7 days", 48 * time.Hour: "in 48 hours", 36 * time.Hour: "in 36 hours",
			90 * time.Minute: "in 90 minutes", time.Second: "in 1 second", -36 * time.Hour: "1 day ago",
		} {
			if got := expiry(time.Now().Add(ttl - elapsed)); got != want {
				t.Errorf("expiry(in %s) = %q, want %q", ttl-elapsed, got, want)
			}
		}
	})
}
