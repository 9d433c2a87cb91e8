package keyspace

import (
	"slices"
	"testing"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/proto"
	"klatch/store/memory"
)

func TestTrackerNamesKeysUnlessFlushed(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	engine := record.New(record.Options{
		Store: s, Writer: 1, Publisher: fake.Publisher{Deliver: func(proto.Notification) {}},
	})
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
	tracker.Track(0, []byte("c"))
	if err := m.SetEvents(t.Context(), allEvents); err != nil {
		t.Fatal(err)
	}
	tracker.Track(0, []byte("d"))
	if err := m.Flush(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	tracker.Close()
	if want := [][]string{{"a", "b"}, {"c"}, nil}; !slices.EqualFunc(got, want, slices.Equal) {
		t.Errorf("invalidations = %q, want %q", got, want)
	}
}
