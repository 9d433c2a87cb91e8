package record

import (
	"testing"
	"testing/synctest"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// rewrite stores a record unchanged, as the deletion of a deleted document does. It lists no new write.
func rewrite(old document) (*Write[document], error) {
	return &Write[document]{Value: old, Encoded: old.Encode(), TTL: store.Forever}, nil
}

// appendText returns a change that is not idempotent.
func appendText(text string) func(document) (*Write[document], error) {
	return func(old document) (*Write[document], error) {
		next := document{&proto.Document{}}
		if old.Document != nil {
			next.Document = old.Clone()
		}
		next.Body = []byte(string(next.Body) + text)
		next.Stamp(next.Version+1, 1)
		return rewrite(next)
	}
}

// mustUpdate changes the record, and returns the revision that is then in the store.
func mustUpdate(
	t *testing.T, table *Table[document], change func(document) (*Write[document], error),
) *Entry[document] {
	t.Helper()
	if _, err := table.Update(t.Context(), key, change); err != nil {
		t.Fatal(err)
	}
	entry, err := table.Get(t.Context(), key, Want{Level: Latest})
	if err != nil {
		t.Fatal(err)
	}
	return entry
}

func TestAmbiguousWriteIsFoundAfterRewrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		defer s.Close()
		table := newCache(s)
		defer table.engine.Close()
		s.Inject(fake.Put, func(op *fake.Op) error {
			s.Inject(fake.Put, nil)
			err := fake.FailAfter(store.ErrAmbiguous)(op)
			mustUpdate(t, table, rewrite)
			mustUpdate(t, table, appendText("b")) // displaces the first write from the record's list
			return err
		})
		if got := mustUpdate(t, table, appendText("a")).Value.Body; string(got) != "ab" {
			t.Errorf("body = %q, want %q", got, "ab")
		}
	})
}

func TestLostRewriteIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		defer s.Close()
		table := newCache(s)
		defer table.engine.Close()
		before := mustUpdate(t, table, appendText("a"))
		s.Inject(fake.Put, func(*fake.Op) error {
			s.Inject(fake.Put, nil)
			return store.ErrAmbiguous
		})
		if got := mustUpdate(t, table, rewrite).CAS; got == before.CAS {
			t.Errorf("CAS after an acknowledged rewrite = %v, want a new one", got)
		}
	})
}
