package httpcache

import (
	"net/http"
	"testing"
	"time"
)

func TestExpireMakesResponseStale(t *testing.T) {
	now := time.Unix(1_700_000_000, 0)
	policy := New(Options{})
	fresh := policy.Restore(Head{
		Status: http.StatusOK, Requested: now, Received: now,
		Header: http.Header{"Cache-Control": {"max-age=3600, stale-while-revalidate=10"}, "Etag": {`"1"`}},
	})
	purged := now.Add(time.Minute)
	outdated := fresh.Expire(purged)
	for after, want := range map[time.Duration]Action{0: UseAndRefresh, 9 * time.Second: UseAndRefresh,
		11 * time.Second: Validate} {
		if got := policy.Reuse(http.MethodGet, nil, outdated, purged.Add(after)).Action; got != want {
			t.Errorf("%v after it expired: action %d, want %d", after, got, want)
		}
	}
	if got := policy.Reuse(http.MethodGet, nil, fresh, purged).Action; got != Use {
		t.Errorf("action for the original = %d, want Use", got)
	}
	if again := outdated.Expire(purged.Add(time.Hour)); again.TTL(purged) != outdated.TTL(purged) {
		t.Error("a second Expire changed the TTL")
	}
}
