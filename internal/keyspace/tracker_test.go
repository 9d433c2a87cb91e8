package keyspace

import (
	"slices"
	"testing"

	"klatch/internal/record"
	"klatch/store/memory"
)

func TestTrackerNamesKeysAtBarrier(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	engine := record.New(record.Options{Store: s, Writer: 1})
	m, err := New(Options{Records: engine, Tenant: "t"})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	var got [][]string
	tracker := m.NewTracker(func(names []string) { got = append(got, slices.Sorted(slices.Values(names))) })
	tracker.Track(0, []byte("a"))
	tracker.Track(0, []byte("b"))
	engine.RaiseBarrier()
	engine.RaiseBarrier() // the keys are no longer tracked
	tracker.Close()
	if want := [][]string{{"a", "b"}}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("invalidations = %q, want %q", got, want)
	}
}
