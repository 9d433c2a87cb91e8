package sessiondb

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/record/pager"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/sessiondb/logoutall"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
)

// browse returns the IDs on all pages of a listing.
func (n *nodes) browse(filter browse.Filter, limit int) (ids []string) {
	n.t.Helper()
	for paging, more := (pager.Paging{Limit: limit}), true; more; more = paging.Cursor != "" {
		page, err := browse.Of(n.all[1].Scope).Page(n.t.Context(), filter, paging)
		if err != nil {
			n.t.Fatal(err)
		}
		for _, s := range page.Items {
			ids = append(ids, s.ID)
		}
		paging.Cursor = page.Next
	}
	return ids
}

func TestBrowseAppliesFilters(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		random, users := rand.New(rand.NewPCG(1, 2)), []string{"", "ann", "anna", "#7"}
		var all []*Session
		large := map[string]bool{}
		for range 60 {
			size := 2000 * random.IntN(2)
			s, err := n.all[0].Create(t.Context(), Draft{
				User: users[random.IntN(4)], Attributes: map[string]Value{"a": Bytes(make([]byte, size))},
			})
			if err != nil {
				t.Fatal(err)
			}
			all, large[s.ID()] = append(all, s), size > 0
			time.Sleep(time.Second)
		}
		age := func() time.Duration { return time.Duration(random.IntN(2)*random.IntN(60)) * time.Second }
		for range 100 {
			f := browse.Filter{User: users[random.IntN(4)], MinAge: age(), MaxAge: age(),
				MinBytes: 2000 * random.IntN(2)}
			var want []string
			for _, s := range all {
				age := time.Since(s.Created())
				if f.User != "" && s.User() != f.User || age < f.MinAge || f.MaxAge > 0 && age > f.MaxAge ||
					f.MinBytes > 0 && !large[s.ID()] {
					continue
				}
				want = append(want, s.ID())
			}
			slices.Sort(want)
			if got := n.browse(f, 1+random.IntN(20)); !slices.Equal(got, want) {
				t.Errorf("Browse(%+v) = %v, want %v", f, got, want)
			}
		}
		isEpoch := func(key proto.Key) bool { return key.Kind == proto.KindEpoch }
		if cached := slices.DeleteFunc(n.all[1].Records.Cached(), isEpoch); len(cached) > 0 {
			t.Errorf("browsing has cached %v", cached)
		}
	})
}

func TestBrowseOmitsEndedSessions(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		m := n.all[0]
		if _, err := m.Delete(t.Context(), n.create(0, nil).ID()); err != nil {
			t.Fatal(err)
		}
		n.store.Inject(fake.Put, func(op *fake.Op) error {
			if op.Key.Kind == proto.KindSession { // so that the ended sessions stay in the store
				return store.ErrUnavailable
			}
			return op.Apply()
		})
		if _, err := m.Create(t.Context(), Draft{User: "ann", Absolute: time.Second}); err != nil {
			t.Fatal(err)
		}
		n.login(0, "bob", "revoked")
		n.logoutUser(0, "bob")
		rotated := n.login(0, "ann", "phone")
		n.rotate(0, rotated)
		time.Sleep(time.Second)

		if stored, err := store.Count(t.Context(), n.store, m.Key("")); err != nil || stored != 5 {
			t.Fatalf("the store has %d session records, %v, want 5", stored, err)
		}
		for user, want := range map[string][]string{"": {rotated.ID()}, "ann": {rotated.ID()}, "bob": nil} {
			if got := n.browse(browse.Filter{User: user}, 1); !slices.Equal(got, want) {
				t.Errorf("Browse(user %q) = %v, want %v", user, got, want)
			}
		}
	})
}

func TestBrowseByUserNeedsNoLister(t *testing.T) {
	onVirtualTime(t, func(o *Options) {
		o.Records.Store = struct{ store.Store }{o.Records.Store}
	}, func(t *testing.T, n *nodes) {
		s := n.login(0, "ann", "phone")
		page, err := browse.Of(n.all[1].Scope).Page(t.Context(), browse.Filter{User: "ann"}, pager.Paging{})
		if err != nil || len(page.Items) != 1 || page.Items[0].ID != s.ID() ||
			page.Items[0].Label != "phone" {
			t.Errorf("Browse() = %+v, %v, want the session on the phone, from the store", page, err)
		}
	})
}

// browseUsers returns the number of sessions of each user on all pages of a listing.
func (n *nodes) browseUsers(prefix string, limit int) map[string]int {
	n.t.Helper()
	counts := map[string]int{}
	for paging, more := (pager.Paging{Limit: limit}), true; more; more = paging.Cursor != "" {
		page, err := browse.Of(n.all[1].Scope).Users(n.t.Context(), prefix, paging)
		if err != nil {
			n.t.Fatal(err)
		}
		for _, user := range page.Items {
			counts[user.Name] += user.Sessions
		}
		paging.Cursor = page.Next
	}
	return counts
}

func TestBrowseUsersAgreesWithTheSessions(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		random := rand.New(rand.NewPCG(1, 2))
		users := []string{"ann", "ann@shop.example", "bob", "#7", "#8", "é/ü", strings.Repeat("z", maxUserBytes)}
		m := n.all[0]
		for step := range 150 {
			user := users[random.IntN(len(users))]
			var err error
			switch action := random.IntN(5); {
			case step%50 == 49:
				_, err = logoutall.Of(m.Scope).LogoutAll(t.Context())
			case action == 0:
				n.logoutUser(0, user)
			case action == 1:
				n.rotate(0, n.login(0, user, ""))
			case action == 2:
				_, err = m.Delete(t.Context(), n.login(0, user, "").ID())
			default:
				_, err = m.Create(t.Context(), Draft{User: user, Absolute: 5 * time.Second})
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, prefix := range []string{"", "an", "ann@", "#7", "é", "x"} {
				want := map[string]int{}
				for _, name := range users {
					if ids := n.browse(browse.Filter{User: name}, 0); len(ids) > 0 && strings.HasPrefix(name, prefix) {
						want[name] = len(ids)
					}
				}
				if got := n.browseUsers(prefix, 1+random.IntN(3)); !maps.Equal(got, want) {
					t.Fatalf("step %d: Browse(%q) = %v, want %v", step, prefix, got, want)
				}
			}
			time.Sleep(time.Second)
		}
	})
}

func TestBrowseUsersOnASlowOrFailingStore(t *testing.T) {
	onVirtualTime(t, nil, func(t *testing.T, n *nodes) {
		const users = 40
		for i := range users {
			n.login(0, fmt.Sprint("user", i), "")
		}
		var failure error
		n.store.Inject(fake.Get, func(op *fake.Op) error {
			if failure != nil {
				return failure
			}
			time.Sleep(500 * time.Millisecond) // one page for all users would time out
			return op.Apply()
		})
		if got := n.browseUsers("", users); len(got) != users {
			t.Errorf("Browse() has %d users, want %d", len(got), users)
		}
		failure = store.ErrUnavailable
		if page, err := browse.Of(n.all[1].Scope).Users(t.Context(), "", pager.Paging{}); !errors.Is(err, failure) {
			t.Errorf("Browse() = %v, %v, want the store's error", page, err)
		}
	})
}
