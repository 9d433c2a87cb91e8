package sessiondb

import (
	"testing"

	"klatch/internal/sessiondb/rules"
)

// Without its origin, a request could undo a logout by logging in again.
func TestProofOfLaterReleaseKeepsItsOrigin(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		proof := n.load(1, id).Proof()
		if got, want := rules.ParseOrigin(proof+"AAAAAAAA"), rules.ParseOrigin(proof); got != want || got.ID != id {
			t.Errorf("the longer proof has the origin %+v, want %+v with the ID %s", got, want, id)
		}
	})
}
