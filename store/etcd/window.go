package etcd

import (
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// window is the key range of the next page of a listing. For every page, etcd counts all keys in the range, whatever
// the limit. If each range reached to the end of the listing, the total cost would be quadratic.
type window struct {
	from   string
	prefix string // the range ends where the keys with this prefix do
	whole  int    // the length of the listing's own prefix
	step   int    // how many bytes to drop from prefix when the range is exhausted
}

// maxPagesAhead is the number of pages in a range from which it is narrowed.
const maxPagesAhead = 32

func newWindow(prefix string) *window {
	return &window{from: prefix, prefix: prefix, whole: len(prefix)}
}

// seek skips the keys before from, and reports whether any can remain. The range then starts narrow, so that a listing
// that is resumed for every page is not quadratic either.
func (w *window) seek(from string) bool {
	if from <= w.from {
		return true
	}
	if !strings.HasPrefix(from, w.prefix) {
		return false
	}
	w.from = from
	w.prefix = from[:max(len(from)-2, w.whole)]
	w.step = 1
	return true
}

func (w *window) end() string { return clientv3.GetPrefixRangeEnd(w.prefix) }

// advance moves past a page, and reports whether the listing continues.
func (w *window) advance(page *clientv3.GetResponse) bool {
	if !page.More {
		if len(w.prefix) == w.whole {
			return false
		}
		w.from = w.end()
		w.prefix = w.prefix[:max(len(w.prefix)-w.step, w.whole)]
		w.step *= 2
		return true
	}
	first, last := page.Kvs[0].Key, string(page.Kvs[len(page.Kvs)-1].Key)
	w.from = last + "\x00"
	w.step = 1 // the next possible key
	if len(page.Kvs) > 1 && page.Count > int64(maxPagesAhead*len(page.Kvs)) {
		shared := 0
		for shared < len(first) && first[shared] == last[shared] {
			shared++
		}
		w.prefix = last[:shared]
	}
	return true
}
