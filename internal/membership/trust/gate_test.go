package trust

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"klatch/cluster"
	"klatch/proto"
)

var (
	self  = proto.Sender{Node: "a", Incarnation: 1}
	other = proto.Sender{Node: "b", Incarnation: 2}
)

// fixture is a gate without members, and records what the gate passes on.
type fixture struct {
	*Gate
	registered bool
	passed     []string
}

func (*fixture) Members() []cluster.Member { return nil }

func (*fixture) Invoke(context.Context, string, cluster.MethodSpec, []byte) ([]byte, error) {
	return nil, cluster.ErrUnreachable
}

func withGate(t *testing.T, test func(*testing.T, *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := new(fixture)
		note := func(what string) { f.passed = append(f.passed, what) }
		f.Gate = New(Options{
			Self: self, Peers: f,
			Registered:   func(context.Context, proto.Sender) (bool, error) { return f.registered, nil },
			Apply:        func(_ proto.Sender, item proto.Notification) { note(reflect.TypeOf(item).Name()) },
			RereadPurges: func(string) { note("reread") },
			EventsLost:   func() { note("lost") },
		})
		defer f.Close()
		test(t, f)
	})
}

// register lets the other node register and introduce itself.
func (f *fixture) register(t *testing.T) {
	time.Sleep(time.Second)
	synctest.Wait()
	f.registered = true
	f.passed = append(f.passed, "trusted")
	if found, err := f.serveIntroduction(t.Context(), introduction{other, self}); !found {
		t.Fatalf("serveIntroduction() = false, %v, want true", err)
	}
}

func TestGatePassesOnlyInvalidationsUntilItTrusts(t *testing.T) {
	want := map[string][]string{
		"Invalidate":    {"Invalidate", "trusted"},
		"Unsettled":     {"Unsettled", "trusted"},
		"TenantChanged": {"TenantChanged", "trusted"},
		"Event":         {"Invalidate", "trusted", "Event"},
		"LeaseFreed":    {"Invalidate", "trusted", "LeaseFreed"},
		"Purge":         {"reread", "trusted", "Purge"},
		"EventCursor":   {"trusted", "EventCursor"},
		"Touched":       {"trusted", "Touched"},
		"Waiting":       {"trusted", "Waiting"},
		"NextWriter":    {"trusted", "NextWriter"},
		"Logout":        {"trusted", "Logout"},
	}
	for _, item := range proto.Notifications() {
		withGate(t, func(t *testing.T, f *fixture) {
			f.Apply(other, item)
			f.register(t)
			if name := reflect.TypeOf(item).Name(); !reflect.DeepEqual(f.passed, want[name]) {
				t.Errorf("%s: got %q, want %q", name, f.passed, want[name])
			}
		})
	}
}

func TestGateReportsAnOverflow(t *testing.T) {
	withGate(t, func(t *testing.T, f *fixture) {
		for range maxHeld {
			f.Apply(other, proto.EventCursor{})
		}
		f.register(t)
		if n := len(f.passed); n >= maxHeld || f.passed[n-1] != "lost" || f.held.Load() != 0 {
			t.Errorf("got %d items, ending in %s, and %d held, want a loss", n, f.passed[n-1], f.held.Load())
		}
	})
}
