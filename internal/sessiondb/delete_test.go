package sessiondb

import (
	"errors"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

func TestDeleteLoadedFailsIfSuccessorLookupFails(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		login := n.create(0, nil)
		logout := n.load(1, login.ID())
		if _, err := n.all[0].Rotate(t.Context(), login, Login{}); err != nil {
			t.Fatal(err)
		}
		n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
		if _, err := n.all[1].DeleteLoaded(t.Context(), logout); !errors.Is(err, store.ErrUnavailable) {
			t.Errorf("DeleteLoaded() = %v, want ErrUnavailable", err)
		}
		n.store.Inject(fake.Get, nil)
	})
}
