package sessiondb

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

// A session's first write reaches the store only after it has been resent.
func TestTombstoneBlocksLateCreate(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		var late func() error
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if late == nil {
				late = op.Apply
				return store.ErrAmbiguous
			}
			return op.Apply()
		})
		made := n.create(0, map[string]string{"x": "0"})
		synctest.Wait()
		if err := late(); !errors.Is(err, store.ErrConflict) {
			t.Errorf("delayed write = %v, want ErrConflict", err)
		}
		var found []string
		err := list(t.Context(), n.all[2], func(s *Session) error { found = append(found, s.ID()); return nil })
		if err != nil || !slices.Equal(found, []string{made.ID()}) {
			t.Errorf("sessions %v, %v, want only %s", found, err, made.ID())
		}
	})
}
