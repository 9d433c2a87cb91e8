package etcd

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func TestWindowListsAllKeysAtNearlyLinearCost(t *testing.T) {
	const records, limit = 30_000, 10
	hash := func(i int) []byte { sum := sha256.Sum256(fmt.Append(nil, i)); return sum[:6] }
	for name, id := range map[string]func(int) string{
		"hashes":   func(i int) string { return "0/cache:" + base64.RawURLEncoding.EncodeToString(hash(i)) },
		"binary":   func(i int) string { return fmt.Sprintf("%s%s", "\xff\xff"[:i%3], hash(i)) },
		"numbered": func(i int) string { return fmt.Sprintf("orders/%d/with/a/long/name/%d", i/100, i) },
	} {
		want := make([]string, records)
		for i := range want {
			want[i] = "p/" + id(i)
		}
		slices.Sort(want)
		stored := slices.Concat([]string{"o"}, want, []string{"p0", "q"})
		var got []string
		counted, pages := 0, 0
		for w, more := newWindow("p/"), true; more && pages < records; pages++ {
			from, _ := slices.BinarySearch(stored, w.from)
			to, _ := slices.BinarySearch(stored, w.end())
			to = max(from, to)
			page := &clientv3.GetResponse{Count: int64(to - from), More: to-from > limit}
			for _, key := range stored[from:min(to, from+limit)] {
				got, page.Kvs = append(got, key), append(page.Kvs, &mvccpb.KeyValue{Key: []byte(key)})
			}
			counted, more = counted+to-from, w.advance(page)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: listed %d keys, want all %d in order", name, len(got), records)
		}
		// With the whole range for every page, etcd would count each key 1500 times.
		t.Logf("%s: %d pages, each key counted %d times", name, pages, counted/records)
		if counted > 500*records || pages > 2*records/limit {
			t.Errorf("%s: want at most %d pages and 500 times", name, 2*records/limit)
		}
	}
}
