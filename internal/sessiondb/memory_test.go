package sessiondb

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/store/memory"
)

func liveBytes() int {
	runtime.GC()
	runtime.GC() // sync.Pools take two cycles to drain
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.HeapAlloc)
}

func TestCachedSessionMemory(t *testing.T) {
	testkit.Integration(t)
	const sessions, payload = 10_000, 1024
	for _, attributes := range []int{1, 8, 32} {
		draft := Draft{Attributes: map[string]Value{}}
		for i := range attributes {
			name := fmt.Sprintf("name%02d", i)
			draft.Attributes[name] = Bytes(make([]byte, payload/attributes-len(name)))
		}
		records := memory.New(memory.Options{})
		t.Cleanup(func() { records.Close() })
		writer, reader := benchManager(t, records), benchManager(t, records)
		ids := make([]string, sessions)
		for i := range ids {
			s, err := writer.Create(t.Context(), draft)
			if err != nil {
				t.Fatal(err)
			}
			ids[i] = s.ID()
		}

		before := liveBytes()
		for _, id := range ids {
			if _, err := reader.Load(t.Context(), strings.Clone(id), LoadOptions{Passive: true}); err != nil {
				t.Fatal(err)
			}
		}
		used, counted := (liveBytes()-before)/sessions, int(reader.records.Stats().Bytes)/sessions
		runtime.KeepAlive(ids)

		t.Logf("1 KiB in %d attributes: %d bytes on the heap, counted as %d", attributes, used, counted)
		if used > counted*11/10 || counted > 2*payload {
			t.Errorf("a session uses %d bytes and is counted as %d, want within 10%% and at most %d",
				used, counted, 2*payload)
		}
	}
}
