package storetest

import (
	"fmt"
	"slices"
	"strings"

	"klatch/internal/document"
	"klatch/internal/record"
	"klatch/internal/record/pager"
	"klatch/internal/secret"
	"klatch/internal/sessiondb"
	"klatch/internal/sessiondb/browse"
	"klatch/internal/storage/encryption"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// browse pages through documents and sessions as the API does.
func (s *suite) browse() { s.browseOn(s.store) }

func (s *suite) browseEncrypted() {
	keys, err := encryption.Parse([]byte(secret.New().Encode()))
	s.must(err)
	s.browseOn(encryption.Store{Store: s.store, Keys: func() encryption.Keys { return keys }})
}

func (s *suite) browseOn(on store.Store) {
	engine := record.New(record.Options{Store: on, Publisher: fake.Publisher{}, Node: "n1", Writer: 1})
	defer engine.Close()
	s.browseDocuments(engine)
	s.browseSessions(engine)
}

func (s *suite) browseDocuments(engine *record.Engine) {
	documents, err := document.New(document.Options{Records: engine, Tenant: s.tenant})
	s.must(err)
	defer documents.Close()
	const deleted = "a/deleted"
	live := []string{"B", "a", "a%", "a/1", "a/2", "a_", "ü"} // in byte order, which no collation shares
	for _, id := range append(live, deleted) {
		_, _, err := documents.Put(s.ctx, id, document.Draft{ContentType: "text/plain"}, document.Condition{})
		s.must(err)
	}
	_, _, err = documents.Delete(s.ctx, deleted, document.Condition{})
	s.must(err)
	for _, prefix := range []string{"", "a/", "a%", "none"} {
		want := slices.DeleteFunc(slices.Clone(live), func(id string) bool { return !strings.HasPrefix(id, prefix) })
		s.wantsPages(fmt.Sprintf("documents under %q", prefix), want, func(p pager.Paging) (ids []string, _ string) {
			page, err := documents.Browse(s.ctx, prefix, p)
			s.must(err)
			for _, d := range page.Items {
				ids = append(ids, d.ID)
			}
			return ids, page.Next
		})
	}
}

func (s *suite) browseSessions(engine *record.Engine) {
	all, err := sessiondb.New(sessiondb.Options{Records: engine})
	s.must(err)
	defer all.Close()
	sessions := all.ForTenant(s.tenant, sessiondb.Settings{})
	want := map[browse.Filter][]string{}
	for _, user := range []string{"", "ann", "ann", "ann", "bob"} {
		created, err := sessions.Create(s.ctx, sessiondb.Draft{User: user})
		s.must(err)
		id := created.ID()
		for _, filter := range slices.Compact([]browse.Filter{{}, {User: user}, {IDPrefix: id[:12]}}) {
			want[filter] = append(want[filter], id)
		}
	}
	for filter, ids := range want {
		slices.Sort(ids)
		s.wantsPages(fmt.Sprintf("sessions with %+v", filter), ids, func(p pager.Paging) (ids []string, _ string) {
			page, err := browse.Of(sessions.Scope).Page(s.ctx, filter, p)
			s.must(err)
			for _, found := range page.Items {
				ids = append(ids, found.ID)
			}
			return ids, page.Next
		})
	}
}

// wantsPages checks the IDs on all pages of a listing.
func (s *suite) wantsPages(what string, want []string, read func(pager.Paging) (ids []string, next string)) {
	s.Helper()
	const limit = 2
	var got []string
	for paging, more := (pager.Paging{Limit: limit}), true; more; more = paging.Cursor != "" {
		var ids []string
		if ids, paging.Cursor = read(paging); len(ids) > limit {
			s.Errorf("a page of %s = %q, want at most %d", what, ids, limit)
		}
		got = append(got, ids...)
	}
	if !slices.Equal(got, want) {
		s.Errorf("%s = %q, want %q", what, got, want)
	}
}

func (s *suite) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}
