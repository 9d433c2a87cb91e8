package sessiondb

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/table"
	"klatch/internal/sessiondb/users"
	"klatch/store"
)

func TestListVisitsLiveSessions(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		if _, err := m.Create(t.Context(), Draft{Absolute: time.Second}); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Create(t.Context(), Draft{User: "revoked"}); err != nil {
			t.Fatal(err)
		}
		if _, err := users.Of(m.Scope).LogoutUser(t.Context(), "revoked"); err != nil {
			t.Fatal(err)
		}
		corrupt := n.create(0, nil)
		_, err := n.store.Put(t.Context(), m.Key(corrupt.ID()), []byte("not a record"),
			store.PutOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		want := []string{n.create(0, nil).ID(), n.create(1, nil).ID()}
		time.Sleep(time.Second)

		var got []string
		if err := list(t.Context(), m, func(s *Session) error {
			got = append(got, s.ID())
			return nil
		}); err != nil {
			t.Fatal(err)
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("List() visited %d sessions, want the %d live ones", len(got), len(want))
		}
	})
}

func TestListUnsupportedWithoutLister(t *testing.T) {
	onVirtualTime(t, func(o *Options) {
		o.Records.Store = struct{ store.Store }{o.Records.Store}
	}, func(t *testing.T, n *nodes) {
		if err := browse.Of(n.all[0].Scope).List(context.Background(), nil); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("error %v, want errors.ErrUnsupported", err)
		}
	})
}

func list(ctx context.Context, m *Manager, visit func(*Session) error) error {
	return browse.Of(m.Scope).List(ctx, func(entry *table.Entry) error { return visit(View(entry)) })
}
