package record

import (
	"fmt"
	"testing"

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
