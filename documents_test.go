package klatch_test

import (
	"strconv"
	"testing"

	"klatch"
)

func writeFlag(t testing.TB, node *klatch.Node, value int) {
	t.Helper()
	err := node.Documents().Update(t.Context(), "flag", func(d *klatch.Document) error {
		d.Body = strconv.AppendInt(nil, int64(value), 10)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// readFlag reads on each node so often that it gets a read lease.
func readFlag(t testing.TB, all []*klatch.Node, want int) {
	t.Helper()
	for _, node := range all {
		for range 300 {
			if d, err := node.Documents().GetLatest(t.Context(), "flag"); err != nil || string(d.Body) != strconv.Itoa(want) {
				t.Fatalf("%+v, %v, want %d", d, err, want)
			}
		}
	}
}

func TestGetLatestSeesAChangeAtOnceOnEveryNode(t *testing.T) {
	t.Parallel()
	all := nodes(t, 3)
	for i := range 9 {
		writeFlag(t, all[i%len(all)], i)
		readFlag(t, all, i)
	}
}

func BenchmarkReadLeases(b *testing.B) {
	all := nodes(b, 3)
	write := func(readers []*klatch.Node) func(*testing.B) {
		return func(b *testing.B) {
			for b.Loop() {
				writeFlag(b, all[0], 1)
				b.StopTimer()
				readFlag(b, readers, 1)
				b.StartTimer()
			}
		}
	}
	b.Run("write without readers", write(nil))
	b.Run("write with three readers", write(all))
	b.Run("read", func(b *testing.B) {
		writeFlag(b, all[0], 1)
		b.ReportAllocs()
		for b.Loop() {
			if _, err := all[1].Documents().GetLatest(b.Context(), "flag"); err != nil {
				b.Fatal(err)
			}
		}
	})
}
