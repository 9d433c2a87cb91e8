package sessiondb

import (
	"errors"
	"net/http"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/store"
)

func TestLogoutRetryInvalidatesOnAllNodes(t *testing.T) {
	s := serveSite(t, func(_ http.ResponseWriter, r *http.Request) {
		if err := From(r).Logout(r.Context()); err != nil {
			t.Error(err)
		}
	})
	for _, others := range []string{"", "; klatch=" + s.session(t).Token().Cookie()} {
		login := s.nodes.create(1, nil)
		// Simulate a first attempt that deleted the record but whose invalidation was lost.
		if err := s.nodes.store.Delete(t.Context(), s.nodes.all[1].key(login.ID()), store.Any); err != nil {
			t.Fatal(err)
		}
		s.get(t, login.Token().Cookie()+others)
		s.nodes.expectGone(1, login.ID())
	}
}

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
