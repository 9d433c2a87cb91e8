package keyspace

import (
	"bytes"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/store/memory"
)

func TestGetCachedStopsWhereGetReadsStore(t *testing.T) {
	for name, test := range map[string]struct {
		change func(n *nodes)
		want   string
	}{
		"all cached":  {func(*nodes) {}, "a b none"},
		"invalidated": {func(n *nodes) { n.set(1, "b", text("new")) }, "a"},
		"too old":     {func(n *nodes) { time.Sleep(2 * time.Minute); n.expect("a", "a") }, "a"},
		"barrier": {func(n *nodes) {
			n.all[0].records.RaiseBarrier()
			time.Sleep(time.Millisecond)
			n.expect("a", "a")
		}, "a"},
		"expired": {func(n *nodes) {
			expiring := text("b")
			expiring.Expires = time.Now().Add(time.Second)
			n.set(0, "b", expiring)
			time.Sleep(time.Second)
		}, "a"},
		"flushed here":      {func(n *nodes) { n.flush(0) }, "none none none"},
		"flushed elsewhere": {func(n *nodes) { n.flush(1) }, ""},
		"flushed during the lookups": {func(n *nodes) {
			engine, calls := n.all[0].records, 0
			engine.InSync = func(time.Time) bool {
				if calls++; calls == 2 {
					n.flush(1)
				}
				return true
			}
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			onVirtualTime(t, func(t *testing.T, n *nodes) {
				n.set(0, "a", text("a"))
				n.set(0, "b", text("b"))
				n.expect("c", "none")
				test.change(n)
				var got []string
				for _, v := range n.all[0].GetCached(nil, 0, bytes.Fields([]byte("a b c"))) {
					if v == nil {
						v = text("none")
					}
					got = append(got, string(v.Members[0]))
				}
				if strings.Join(got, " ") != test.want {
					t.Errorf("GetCached(a b c) = %q, want %q", got, test.want)
				}
			})
		})
	}
}

func (n *nodes) flush(node int) {
	n.t.Helper()
	if err := n.all[node].Flush(n.t.Context(), 0); err != nil {
		n.t.Error(err)
	}
}

// Each object costs the garbage collector time, and most cost a hit a CPU cache miss.
func TestCacheEntryIsCompact(t *testing.T) {
	const keys, maxBytes, maxObjects = 5000, 590, 7.5
	s := memory.New(memory.Options{})
	defer s.Close()
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
	defer engine.Close()
	m, err := New(Options{Records: engine, Tenant: "t"})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	for i := range keys {
		key, value := fmt.Appendf(nil, "key:%012d", i), text(strings.Repeat("x", 100))
		if err := m.Do(t.Context(), func(u *Txn) error { return u.Put(0, key, value) }); err != nil {
			t.Fatal(err)
		}
	}
	heap := func() (stats runtime.MemStats) {
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return stats
	}
	full := heap()
	engine.Reset()
	empty := heap()
	size, objects := (full.HeapAlloc-empty.HeapAlloc)/keys, float64(full.HeapObjects-empty.HeapObjects)/keys
	if size < 100 || size > maxBytes || objects > maxObjects {
		t.Errorf("an entry of 100 bytes takes %d bytes in %.1f objects, want at most %d in %.1f",
			size, objects, maxBytes, maxObjects)
	}
}
