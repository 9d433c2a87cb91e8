package record

import (
	"fmt"
	"testing"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store"
	"klatch/store/memory"
)

func BenchmarkGetFromMemory(b *testing.B) {
	backing := memory.New(memory.Options{})
	cache := newNotes(Options{Store: backing, Publisher: fake.Publisher{}})
	defer cache.engine.Close()
	keys := make([]proto.Key, 1000)
	value := at(1, "one")
	for i := range keys {
		keys[i] = proto.NewKey("t", proto.KindDocument, fmt.Sprint(i))
		if _, err := cache.Put(b.Context(), value.write(keys[i], store.Any)); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		for i := 0; pb.Next(); i++ {
			if _, err := cache.Get(b.Context(), keys[i%len(keys)], Want{After: 1}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkSweep measures one search of a million entries, half of them in use, and the share of a core that it takes.
func BenchmarkSweep(b *testing.B) {
	e := New(Options{Publisher: fake.Publisher{}, MaxBytes: 1 << 30})
	defer e.Close()
	now := time.Now()
	for i := range 1_000_000 {
		entry := &Entry[*note]{Value: at(1, "one"), began: now}
		if i%2 == 0 {
			entry.set(used)
		}
		keep(e, proto.NewKey("t", proto.KindDocument, fmt.Sprint(i)), entry)
	}
	for b.Loop() {
		e.due(now, e.MaxAge/sweepsPerAge)
	}
	took := b.Elapsed() / time.Duration(b.N)
	b.ReportMetric(100*took.Seconds()/e.sweepInterval(took, e.MaxAge).Seconds(), "%core")
}
