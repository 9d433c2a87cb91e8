package pager

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

// notes is a table of texts. An empty one is a tombstone.
type notes struct {
	t     *testing.T
	store *fake.Store
}

func newNotes(t *testing.T) *notes {
	n := &notes{t: t, store: fake.NewStore(memory.New(memory.Options{}))}
	t.Cleanup(func() { n.store.Close() })
	return n
}

func (n *notes) Store() store.Store { return n.store }

func (*notes) DecodeLive(_ proto.Key, data []byte) (string, bool) { return string(data), len(data) > 0 }

func noteKey(id string) proto.Key { return proto.Key{Tenant: "t", Kind: proto.KindDocument, ID: id} }

func (n *notes) put(key proto.Key, text string) {
	n.t.Helper()
	if _, err := n.store.Put(n.t.Context(), key, []byte(text), store.PutOptions{TTL: store.Forever}); err != nil {
		n.t.Fatal(err)
	}
}

func pickID(found Listed[string]) (string, bool) { return found.Key.ID, true }

func TestListReturnsEveryRecordOnce(t *testing.T) {
	for seed := range uint64(36) {
		source := []string{"store", "index"}[seed%2]
		t.Run(fmt.Sprintf("%s/seed %d", source, seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			n := newNotes(t)
			size, limit := random.IntN(150), 1+random.IntN(20)
			prefix, oneIn := []string{"", "", "a", "é/", "none"}[random.IntN(5)], 1+random.IntN(8)
			if seed < 3 { // pages end because they have examined enough
				size, limit, prefix, oneIn = maxExamined+500, MaxLimit, "", 3
			}
			selected, all := n.generate(random, size, oneIn)
			maps.DeleteFunc(selected, func(id string, _ bool) bool { return !strings.HasPrefix(id, prefix) })
			pick := func(found Listed[string]) (string, bool) { return found.Key.ID, found.Value != "other" }

			var got []string
			for paging, more := (Paging{Limit: limit}), true; more; more = paging.Cursor != "" {
				page, err := List(t.Context(), n, noteKey(prefix), paging, pick)
				if source == "index" {
					page, err = ListIDs(t.Context(), n, noteKey(prefix), all, paging, pick)
				}
				if err != nil {
					t.Fatal(err)
				}
				if len(page.Items) > limit || page.Examined > maxExamined {
					t.Fatalf("page has %d items of %d examined; limit is %d", len(page.Items), page.Examined, limit)
				}
				for _, id := range page.Items {
					if !selected[id] {
						t.Errorf("listed %q, which is deleted, dead or not selected", id)
					}
				}
				got, paging.Cursor = append(got, page.Items...), page.Next

				// Delete the record at the cursor, and one anywhere.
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
func (n *notes) generate(random *rand.Rand, size, oneIn int) (selected map[string]bool, all []string) {
	selected = map[string]bool{}
	for i := range size {
		id := []string{"a", "a\x00", "ab", "b", "é/"}[random.IntN(5)] + strconv.Itoa(i)
		all = append(all, id, id)
		n.put(noteKey(id), "wanted")
		if random.IntN(oneIn) == 0 {
			selected[id] = true
			continue
		}
		n.put(noteKey(id), []string{"other", ""}[random.IntN(2)])
		if i < 100 {
			n.put(proto.Key{Tenant: "t2", Kind: proto.KindDocument, ID: id}, "wanted")
			n.put(proto.Key{Tenant: "t", Kind: proto.KindSession, ID: id}, "wanted")
		}
	}
	return selected, all
}

func TestListBoundsTheWorkOfAPage(t *testing.T) {
	for _, test := range []struct{ records, bytes, want int }{{maxExamined + 500, 1, maxExamined}, {12, 1 << 20, 8}} {
		n := newNotes(t)
		value := strings.Repeat("x", test.bytes)
		for i := range test.records {
			n.put(noteKey(strconv.Itoa(i)), value)
		}
		before := n.store.Bytes()
		page, err := List(t.Context(), n, noteKey(""), Paging{},
			func(Listed[string]) (string, bool) { return "", false })
		if err != nil || page.Examined != test.want || page.Next == "" {
			t.Errorf("%+v: List() = %+v, %v, want a cursor after %d records", test, page, err, test.want)
		}
		if read := int(n.store.Bytes()-before) / len(value); read > test.want+1 {
			t.Errorf("%+v: read %d records, want at most %d", test, read, test.want+1)
		}
	}
}

func TestListReturnsStoreErrors(t *testing.T) {
	n := newNotes(t)
	n.store.Inject(fake.Get, fake.Fail(store.ErrUnavailable))
	_, err := ListIDs(t.Context(), n, noteKey(""), []string{"a"}, Paging{}, pickID)
	if !errors.Is(err, store.ErrUnavailable) {
		t.Errorf("ListIDs() during an outage = %v, want ErrUnavailable", err)
	}
}

func TestListRejectsInvalidPaging(t *testing.T) {
	n, encode := newNotes(t), base64.RawURLEncoding.EncodeToString
	for _, paging := range []Paging{
		{Limit: -1}, {Limit: MaxLimit + 1}, {Cursor: "?"}, {Cursor: encode([]byte("d"))},
		{Cursor: encode([]byte("sa1"))}, // another kind
		{Cursor: encode([]byte("db1"))}, // another prefix
		{Cursor: encode([]byte("da" + strings.Repeat("1", proto.MaxKeyBytes)))},
	} {
		if _, err := List(t.Context(), n, noteKey("a"), paging, pickID); !errors.Is(err, ErrInvalidPaging) {
			t.Errorf("List(%+v) = %v, want ErrInvalidPaging", paging, err)
		}
	}
}

func FuzzListStaysUnderItsPrefix(f *testing.F) {
	for _, raw := range []string{"da", "da\x00", "da\xff\xff", "da/../../t2/d/a", "t2/d/a", "d\x00", "d"} {
		f.Add([]byte(raw))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		n := newNotes(t)
		for _, key := range []proto.Key{
			noteKey("a1"), noteKey("0"), noteKey("b"), {Tenant: "t2", Kind: proto.KindDocument, ID: "a2"},
		} {
			n.put(key, "text")
		}
		paging := Paging{Cursor: base64.RawURLEncoding.EncodeToString(raw)}
		page, err := List(t.Context(), n, noteKey("a"), paging, pickID)
		if err != nil && !errors.Is(err, ErrInvalidPaging) || len(page.Items) > 1 ||
			len(page.Items) == 1 && page.Items[0] != "a1" {
			t.Errorf("List(%q) = %+v, %v, want at most a1, or ErrInvalidPaging", raw, page, err)
		}
	})
}
