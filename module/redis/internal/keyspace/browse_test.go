package keyspace

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"klatch/internal/record/pager"
	"klatch/internal/telemetry/redact"
)

// browse returns all keys that a filter selects. Each page comes from another node.
func (n *nodes) browse(f Filter, limit int) (all []Summary, pages int) {
	n.t.Helper()
	for cursor := ""; pages == 0 || cursor != ""; pages++ {
		page, err := n.all[pages%len(n.all)].Browse(n.t.Context(), f, pager.Paging{Cursor: cursor, Limit: limit})
		if err != nil || len(page.Items) > limit {
			n.t.Fatalf("Browse(%+v) = %d keys, %v, want at most %d", f, len(page.Items), err, limit)
		}
		all, cursor = append(all, page.Items...), page.Next
	}
	return all, pages
}

func TestBrowseMatchesModel(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		r, live := rand.New(rand.NewPCG(1, 2)), map[txnKey]bool{}
		parts := []string{"a", "b", "ab", ":", ":", " ", "sess:", "0f3c9d1e7b5a2c4d6e8f", "\xff", "…"}
		name := func() (text string) {
			for range r.IntN(4) {
				text += parts[r.IntN(len(parts))]
			}
			return text
		}
		for i := range 400 {
			key, v := txnKey{[]int{0, 1, 2, 15}[r.IntN(4)], name()}, text("v")
			switch live[key] = i%4 > 1 && key.database != 2; i % 4 {
			case 0:
				v = nil
			case 1:
				v.Expires = time.Now().Add(time.Second)
			}
			n.mustDo(0, func(u *Txn) error { return u.Set(key.database, []byte(key.name), v) })
		}
		if err := n.all[0].Flush(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for range 200 {
			f := Filter{Prefix: redact.Filter(name())}
			if r.IntN(3) == 0 {
				f.Databases = []int{1}
			}
			var got, want []string
			for key, ok := range live {
				masked := redact.Name(key.name)
				if ok && strings.HasPrefix(masked, f.Prefix) && (f.Databases == nil || key.database == 1) {
					want = append(want, fmt.Sprint(key.database, " ", masked))
				}
			}
			found, _ := n.browse(f, 1+r.IntN(20))
			for _, s := range found {
				got = append(got, fmt.Sprint(s.Database, " ", s.Name))
			}
			if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
				t.Fatalf("Browse(%+v) = %q, want %q", f, got, want)
			}
		}
	})
}

func TestBrowseFindsNamesAmongManyOnTheFirstPage(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		for batch := range 50 {
			n.fill(fmt.Sprint("sess:", batch, "x%d"), 50, text("v"))
			n.fill(fmt.Sprint("key", batch, "x%d"), 50, text("v"))
		}
		n.set(0, "greeting", text("hello"))
		n.set(0, "user:1", text("ann"))
		for prefix, name := range map[string]string{"greeting": "greeting", "use": "user:1", "sess:7x7": "sess:7x7"} {
			f := Filter{Prefix: redact.Filter(prefix)}
			page, err := n.all[1].Browse(t.Context(), f, pager.Paging{})
			if err != nil || len(page.Items) != 1 || page.Items[0].Name != redact.Name(name) || page.Examined > 3000 {
				t.Errorf("Browse(%q) = %+v, %v, want %s after a bounded search", prefix, page, err, name)
			}
		}
		const masked = "0f3c9d1e7b5a2c4d6e8f:lock" // even its index prefix is masked
		n.set(0, masked, text("v"))
		page, err := n.all[1].Browse(t.Context(), Filter{Prefix: masked}, pager.Paging{})
		if err != nil || len(page.Items) != 1 || page.Next != "" || page.Examined > MaxDatabases {
			t.Errorf("Browse(%q) = %+v, %v, want the key without a scan", masked, page, err)
		}
	})
}

func TestReadLoadsOnlyTheRequestedPages(t *testing.T) {
	withCollections(t, func(t *testing.T, n *nodes) {
		const length = 20_000
		items := make([]Item, length)
		for i := range items {
			items[i].Data = fmt.Appendf(nil, "%050d", i)
		}
		if err := n.splice(0, "queue", 0, 0, items...); err != nil {
			t.Fatal(err)
		}
		before := n.store.Bytes()
		listed, _ := n.browse(Filter{Type: TypeName(ListValue)}, 10)
		got, err := n.all[1].Read(t.Context(), listed[0].ID, length-2, 5)
		if err != nil || got.Length != length || len(got.Elements) != 2 ||
			!slices.Equal(got.Elements[1].Data, items[length-1].Data) {
			t.Errorf("Read = %+v, %v, want the last 2 of %d elements", got, err, length)
		}
		if read := n.store.Bytes() - before; int(read) > got.Bytes/20 {
			t.Errorf("read %d bytes of a list of %d, want less than a twentieth", read, got.Bytes)
		}
	})
}

func TestReadAndDeleteRejectInternalRecords(t *testing.T) {
	onVirtualTime(t, func(t *testing.T, n *nodes) {
		if err := n.all[0].Flush(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		for _, id := range []string{"", "0/", flushIDs[0], "0/" + strings.Repeat("a", 500)} {
			_, err := n.all[0].Read(t.Context(), id, 0, 1)
			if !errors.Is(err, ErrNoKey) || !errors.Is(n.all[0].Delete(t.Context(), id), ErrNoKey) {
				t.Errorf("Read(%.30q) = %v, want ErrNoKey from it and from Delete", id, err)
			}
		}
	})
}
