package sessiondb

import (
	"errors"
	"testing"

	"klatch/internal/sessiondb/rules"
)

func TestAddAndAppendMergeUnderStrict(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		id := n.create(0, nil).ID()
		stale := n.load(1, id)
		_, err := n.all[0].Update(t.Context(), id, LoadOptions{}, Request{}, func(s *Session) error {
			s.Add("visits", 2)
			s.Append("cart", []byte(`"tea"`))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		stale.Add("visits", 3)
		stale.Append("cart", []byte(`{"sku":7}`))
		if err := n.all[1].Commit(t.Context(), stale, Request{}); err != nil {
			t.Fatal(err)
		}
		n.expectContent(stale, map[string]string{"visits": "5", "cart": `["tea",{"sku":7}]`})
	})
}

func TestStrictCoversClearAndLogin(t *testing.T) {
	onVirtualTime(t, func(o *Options) { o.Conflict = rules.Strict }, func(t *testing.T, n *nodes) {
		theirs := n.create(0, nil)
		mine := n.load(1, theirs.ID())
		theirs.Set("a", Bytes([]byte("theirs")))
		n.succeed(nil, n.all[0].Commit(t.Context(), theirs, Request{}))
		mine.Replace(nil)
		if err := n.all[1].Commit(t.Context(), mine, Request{}); !errors.Is(err, rules.ErrConflict) {
			t.Errorf("Commit() = %v, want a conflict", err)
		}
		if _, err := n.all[1].Rotate(t.Context(), mine, Login{User: "ann"}); !errors.Is(err, rules.ErrConflict) {
			t.Errorf("Rotate() = %v, want a conflict", err)
		}
	})
}
