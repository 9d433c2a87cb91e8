package couchbase

import (
	"testing"

	"klatch/store"
)

func TestLineageCountsEachFailoverOnce(t *testing.T) {
	var s Store
	for _, step := range []struct {
		name                    string
		vbucket, uuid, sequence uint64
		failovers, losses       uint64
	}{
		{"first write", 0, 10, 5, 0, 0},
		{"responses out of order", 0, 10, 4, 0, 0},
		{"second vBucket", 1, 20, 7, 0, 0},
		{"third vBucket", 2, 30, 7, 0, 0},
		{"failover without loss", 0, 11, 6, 1, 0},
		{"late response", 0, 10, 3, 1, 0},
		{"the same failover lost a write", 1, 21, 7, 1, 1},
		{"and another", 2, 31, 2, 1, 1},
		{"next failover", 2, 32, 2, 2, 2},
	} {
		s.lineage.observe(step.vbucket, step.uuid, step.sequence)
		if got, want := s.Lineage(), (store.Lineage{Failovers: step.failovers, Losses: step.losses}); got != want {
			t.Errorf("%s: Lineage() = %+v, want %+v", step.name, got, want)
		}
	}
}
