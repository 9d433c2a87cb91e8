package sessiondb

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"klatch/internal/testkit"
	"klatch/store"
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
		used, counted := (liveBytes()-before)/sessions, int(reader.Records.Stats().Bytes)/sessions
		runtime.KeepAlive(ids)

		t.Logf("1 KiB in %d attributes: %d bytes on the heap, counted as %d", attributes, used, counted)
		if used > counted*11/10 || counted > 2*payload {
			t.Errorf("a session uses %d bytes and is counted as %d, want within 10%% and at most %d",
				used, counted, 2*payload)
		}
	}
}

// forgetfulStore accepts transactions and keeps nothing, so that the heap has only what the node keeps.
type forgetfulStore struct{ store.Store }

func (forgetfulStore) Transact(_ context.Context, changes []store.Change) ([]store.CAS, error) {
	return slices.Repeat([]store.CAS{42}, len(changes)), nil
}

// TestLoggedInSessionMemory measures all that a node keeps of a session that it has written: the session's entry, its
// user's entry and its timer.
func TestLoggedInSessionMemory(t *testing.T) {
	testkit.Integration(t)
	const sessions, payload, maxOverhead = 20_000, 1000, 1300
	records := memory.New(memory.Options{})
	t.Cleanup(func() { records.Close() })
	m := benchManager(t, forgetfulStore{records})
	attributes := map[string]Value{"cart": Bytes(make([]byte, payload))}

	before := liveBytes()
	for i := range sessions {
		draft := Draft{User: fmt.Sprintf("user%d@example.com", i), Attributes: attributes}
		if _, err := m.Create(t.Context(), draft); err != nil {
			t.Fatal(err)
		}
	}
	used, counted := (liveBytes()-before)/sessions, int(m.Records.Stats().Bytes)/sessions

	t.Logf("%d bytes on the heap, of which the near cache counts %d", used, counted)
	if got := m.Sessions.Deadlines.Len(); got != sessions {
		t.Fatalf("got %d timers, want %d", got, sessions)
	}
	if used > payload+maxOverhead || counted > used || used > counted*11/10 {
		t.Errorf("a session uses %d bytes and is counted as %d, want at most %d, of which the timer adds up to 10%%",
			used, counted, payload+maxOverhead)
	}
}
