package record

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// listingNodes are three nodes on one store. They implement cluster.Peers.
type listingNodes struct {
	t      *testing.T
	store  *fake.Store
	tables []*Table[*note]
	down   string // the node that does not reply
}

// newListingNodes returns nodes whose store can list if lister is true. A note without text is a tombstone.
func newListingNodes(t *testing.T, lister bool) *listingNodes {
	n := &listingNodes{t: t, store: fake.NewStore(memory.New(memory.Options{}))}
	t.Cleanup(func() { n.store.Close() })
	opts := Options{Store: n.store, Publisher: fake.Publisher{}}
	if !lister {
		opts.Store = struct{ store.Store }{n.store}
	}
	for range 3 {
		table := newNotes(opts)
		t.Cleanup(table.engine.Close)
		table.engine.Start(n)
		n.tables = append(n.tables, table)
	}
	return n
}

func (n *listingNodes) Members() []cluster.Member {
	return []cluster.Member{{Name: "0", Alive: true}, {Name: "1", Alive: true}, {Name: "2", Alive: true}}
}

func (n *listingNodes) Invoke(ctx context.Context, node string, m cluster.MethodSpec, body []byte) ([]byte, error) {
	if node == n.down {
		return nil, cluster.ErrUnreachable
	}
	i, _ := strconv.Atoi(node)
	var mux cluster.Mux
	n.tables[i].engine.Register(&mux)
	return mux.Serve(ctx, m.Name, body)
}

func noteKey(id string) proto.Key { return proto.Key{Tenant: "t", Kind: proto.KindDocument, ID: id} }

// put writes a record behind the nodes' backs.
func (n *listingNodes) put(key proto.Key, value []byte) {
	n.t.Helper()
	if _, err := n.store.Put(n.t.Context(), key, value, store.PutOptions{TTL: store.Forever}); err != nil {
		n.t.Fatal(err)
	}
}

// add writes a note, and caches it on one node.
func (n *listingNodes) add(node int, key proto.Key, text string) {
	n.t.Helper()
	if _, err := n.tables[node].Put(n.t.Context(), at(1, text).write(key, store.Any)); err != nil {
		n.t.Fatal(err)
	}
}

func pickID(found Listed[*note]) (string, bool) { return found.Key.ID, true }

func TestListReturnsEveryRecordOnce(t *testing.T) {
	for seed := range uint64(36) {
		source := []string{"store", "memory", "index"}[seed%3]
		t.Run(fmt.Sprintf("%s/seed %d", source, seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n := newListingNodes(t, source == "store")
			size, limit := random.IntN(150), 1+random.IntN(20)
			prefix, oneIn := []string{"", "", "a", "é/", "none"}[random.IntN(5)], 1+random.IntN(8)
			if seed < 3 { // pages end because they have examined enough
				size, limit, prefix, oneIn = maxExamined+500, MaxLimit, "", 3
			}
			selected, all := n.generate(random, size, oneIn)
			maps.DeleteFunc(selected, func(id string, _ bool) bool { return !strings.HasPrefix(id, prefix) })
			pick := func(found Listed[*note]) (string, bool) { return found.Key.ID, found.Value.Text != "other" }

			var got []string
			for paging, more := (Paging{Limit: limit}), true; more; more = paging.Cursor != "" {
				table := n.tables[random.IntN(3)]
				page, err := List(t.Context(), table, noteKey(prefix), paging, pick)
				if source == "index" {
					page, err = ListIDs(t.Context(), table, noteKey(prefix), all, paging, pick)
				}
				if err != nil {
					t.Fatal(err)
				}
				if len(page.Items) > limit || page.Examined > maxExamined || page.FromMemory != (source == "memory") {
					t.Fatalf("page has %d items of %d examined, FromMemory %t; limit is %d",
						len(page.Items), page.Examined, page.FromMemory, limit)
				}
				for _, id := range page.Items {
					if !selected[id] {
						t.Errorf("listed %q, which is deleted, dead or not selected", id)
					}
				}
				got, paging.Cursor = append(got, page.Items...), page.Next

				// Delete the record at the cursor, and one anywhere. The caches keep their stale entries.
				doomed := slices.Clone(page.Items[max(len(page.Items)-1, 0):])
				if len(all) > 0 {
					doomed = append(doomed, all[random.IntN(len(all))])
				}
				for _, id := range doomed {
					_ = n.store.Delete(t.Context(), noteKey(id), store.Any) // it may be gone already
					delete(selected, id)
				}
			}
			if !slices.IsSorted(got) || len(slices.Compact(slices.Clone(got))) != len(got) {
				t.Errorf("listed %q, want ascending IDs", got)
			}
			for id := range selected {
				if _, found := slices.BinarySearch(got, id); !found {
					t.Errorf("%q existed throughout, but was not listed", id)
				}
			}
		})
	}
}

// generate stores records that a listing must skip, and about one in oneIn that it must return. It returns the IDs of
// the latter, and all IDs, each twice.
func (n *listingNodes) generate(random *rand.Rand, size, oneIn int) (selected map[string]bool, all []string) {
	selected = map[string]bool{}
	for i := range size {
		id := []string{"a", "a\x00", "ab", "b", "é/"}[random.IntN(5)] + strconv.Itoa(i)
		all = append(all, id, id)
		n.add(random.IntN(3), noteKey(id), "wanted")
		if random.IntN(oneIn) == 0 {
			selected[id] = true
			continue
		}
		n.put(noteKey(id), [][]byte{
			at(2, "other").encode(),
			at(2, "").encode(),
			(&note{Text: "expired", Deadline: time.Now().Add(-time.Hour)}).encode(),
			[]byte("corrupt"),
		}[random.IntN(4)])
		if i < 100 {
			n.add(random.IntN(3), proto.Key{Tenant: "t2", Kind: proto.KindDocument, ID: id}, "wanted")
			n.add(random.IntN(3), proto.Key{Tenant: "t", Kind: proto.KindSession, ID: id}, "wanted")
		}
	}
	return selected, all
}

func TestListBoundsTheWorkOfAPage(t *testing.T) {
	for _, test := range []struct{ records, bytes, want int }{{maxExamined + 500, 1, maxExamined}, {12, 1 << 20, 8}} {
		n := newListingNodes(t, true)
		value := at(1, strings.Repeat("x", test.bytes)).encode()
		for i := range test.records {
			n.put(noteKey(strconv.Itoa(i)), value)
		}
		before := n.store.Bytes()
		page, err := List(t.Context(), n.tables[0], noteKey(""), Paging{},
			func(Listed[*note]) (string, bool) { return "", false })
		if err != nil || page.Examined != test.want || page.Next == "" {
			t.Errorf("%+v: List() = %+v, %v, want a cursor after %d records", test, page, err, test.want)
		}
		if read := int(n.store.Bytes()-before) / len(value); read > test.want+1 {
			t.Errorf("%+v: read %d records, want at most %d", test, read, test.want+1)
		}
	}
}

func TestListBypassesTheCache(t *testing.T) {
	n := newListingNodes(t, true)
	n.add(0, noteKey("cached"), "text")
	n.put(noteKey("cached"), at(2, "").encode())
	n.put(noteKey("stored"), at(1, "text").encode())
	page, err := List(t.Context(), n.tables[0], noteKey(""), Paging{Limit: 1}, pickID)
	if err != nil || !slices.Equal(page.Items, []string{"stored"}) || page.Next != "" {
		t.Errorf("List() = %+v, %v, want only stored, on the last page", page, err)
	}
	if got := n.tables[0].engine.Cached(); !slices.Equal(got, []proto.Key{noteKey("cached")}) {
		t.Errorf("the cache has %v, want only its earlier entry", got)
	}
}

func TestListFromMemoryNamesMissingNodes(t *testing.T) {
	n := newListingNodes(t, false)
	for i := range n.tables {
		n.add(i, noteKey("on"+strconv.Itoa(i)), "text")
	}
	n.put(noteKey("uncached"), at(1, "text").encode())
	n.down = "1"
	page, err := List(t.Context(), n.tables[0], noteKey(""), Paging{}, pickID)
	if err != nil || !slices.Equal(page.Items, []string{"on0", "on2"}) || !slices.Equal(page.Missing, []string{"1"}) {
		t.Errorf("List() = %+v, %v, want on0 and on2, with node 1 missing", page, err)
	}
	n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
	if _, err := List(t.Context(), n.tables[0], noteKey(""), Paging{}, pickID); !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("List() during an outage = %v, want ErrUnavailable", err)
	}
}

func TestListRejectsInvalidPaging(t *testing.T) {
	n, encode := newListingNodes(t, true), base64.RawURLEncoding.EncodeToString
	for _, paging := range []Paging{
		{Limit: -1}, {Limit: MaxLimit + 1}, {Cursor: "?"}, {Cursor: encode([]byte("d"))},
		{Cursor: encode([]byte("sa1"))}, // another kind
		{Cursor: encode([]byte("db1"))}, // another prefix
		{Cursor: encode([]byte("da" + strings.Repeat("1", proto.MaxKeyBytes)))},
	} {
		if _, err := List(t.Context(), n.tables[0], noteKey("a"), paging, pickID); !errors.Is(err, ErrInvalidPaging) {
			t.Errorf("List(%+v) = %v, want ErrInvalidPaging", paging, err)
		}
	}
}

func FuzzListStaysUnderItsPrefix(f *testing.F) {
	for _, raw := range []string{"da", "da\x00", "da\xff\xff", "da/../../t2/d/a", "t2/d/a", "d\x00", "d"} {
		f.Add([]byte(raw), true)
		f.Add([]byte(raw), false)
	}
	f.Fuzz(func(t *testing.T, raw []byte, lister bool) {
		n := newListingNodes(t, lister)
		for _, key := range []proto.Key{
			noteKey("a1"), noteKey("0"), noteKey("b"), {Tenant: "t2", Kind: proto.KindDocument, ID: "a2"},
		} {
			n.add(0, key, "text")
		}
		paging := Paging{Cursor: base64.RawURLEncoding.EncodeToString(raw)}
		page, err := List(t.Context(), n.tables[1], noteKey("a"), paging, pickID)
		if err != nil && !errors.Is(err, ErrInvalidPaging) || len(page.Items) > 1 ||
			len(page.Items) == 1 && page.Items[0] != "a1" {
			t.Errorf("List(%q) = %+v, %v, want at most a1, or ErrInvalidPaging", raw, page, err)
		}
	})
}
