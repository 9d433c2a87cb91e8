package inspect

import (
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/admin/agent"
)

func TestCombineSummarizesTheMostInformativeNode(t *testing.T) {
	empty := CacheReport{Outcome: Miss, Reason: "empty"}
	for want, other := range map[string]CacheReport{
		"not cached: empty":                      {}, // no proxy
		"cached on 1 of 2 nodes":                 {Outcome: Hit},
		"cached, but stale":                      {Outcome: Revalidate, Reason: "stale"},
		"cached only for other requests: varies": {Outcome: Miss, Reason: "varies", Entries: []CacheEntry{{}}},
		"not cached: private": {Outcome: Miss, NotStored: []NotStored{
			{Selected: true, At: time.Unix(1, 0), Reason: "private"}, {At: time.Unix(2, 0), Reason: "credentials"},
		}},
	} {
		replies := []cluster.Result[CacheReport]{{Member: "n1", Value: empty}, {Member: "n2", Value: other}}
		if got, err := Combine("shop", agent.Survey[CacheReport]{Replies: replies}); got.Summary != want || err != nil {
			t.Errorf("Combine() = %q, %v, want %q", got.Summary, err, want)
		}
	}
}
