package identity

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"klatch/cluster"
	"klatch/internal/testkit/tracetest"
	"klatch/proto"
)

// TestStateFollowsTraces runs the scripts in testdata. Each line is a command, optionally followed by "->" and the
// resulting state. Times are in milliseconds.
//
//	start [expected=ID]                          a new process; its cluster has used ID since time 100
//	peer STATE STARTED (uses=STORE | lost=ID)    sets the only peer; this node started at time 500
//	found STORE [reopened] [empty] [elsewhere]   the events of state.step; elsewhere: the file was created there
//	missing | reloaded | announced
//
// A STORE is ID or ID@FILE. The ID A:50 is that of a store that a node initialized at time 50.
func TestStateFollowsTraces(t *testing.T) {
	tracetest.Each(t, func(t *testing.T, script tracetest.Trace) {
		var tr trace
		script.Run(t, func(words []string) string {
			tr.run(t, words)
			return tr.describe()
		})
	})
}

type trace struct {
	state state
	peers []cluster.Member
}

func (tr *trace) run(t *testing.T, words []string) {
	option := func(name string) instance {
		if value, ok := strings.CutPrefix(words[len(words)-1], name+"="); ok {
			return parseStore(value)
		}
		return instance{}
	}
	switch words[0] {
	case "start":
		*tr = trace{state: state{expected: expectation{option("expected").id, 100}}}
	case "peer":
		started, err := strconv.ParseUint(words[2], 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		says := announcement{uses: option("uses"), lost: expectation{option("lost").id, 100}}
		meta := proto.NodeMeta{State: proto.Joining, Started: started, StoreID: says.encode()}
		if words[1] == "ready" {
			meta.State = proto.Ready
		}
		tr.peers = []cluster.Member{{Name: "peer", Alive: true, Meta: meta}}
	case "found":
		f := found{
			instance: parseStore(words[1]), members: tr.peers,
			reopened: slices.Contains(words, "reopened"), empty: slices.Contains(words, "empty"),
		}
		if slices.Contains(words, "elsewhere") {
			f.place = 1
		}
		tr.state = tr.state.step(f)
	case "missing":
		tr.state = tr.state.step(missing{"it is empty"})
	case "reloaded":
		tr.state = tr.state.step(reloaded{})
	case "announced":
		meta := proto.NodeMeta{State: proto.Joining, Started: 500, StoreID: tr.state.announcement().encode()}
		self := []cluster.Member{{Name: "self", Self: true, Alive: true, Meta: meta}}
		tr.state = tr.state.step(announced{slices.Concat(self, tr.peers), time.UnixMilli(500)})
	default:
		t.Fatalf("unknown command %q", words)
	}
}

func (tr *trace) describe() string {
	s := tr.state
	text := []string{"unknown", "serving", "lost", "restoring", "fenced", "reloading", "replaced"}[s.phase]
	if s.known.id != "" {
		text += " pinned=" + shortID(s.known.id)
	}
	if s.expected.id != "" {
		text += " expected=" + shortID(s.expected.id)
	}
	if s.phase == serving && s.problem != "" {
		text += " other-store"
	}
	return text
}

func parseStore(text string) instance {
	i := announcementOf(proto.NodeMeta{StoreID: text}).uses
	name, at, _ := strings.Cut(string(i.id), ":")
	if millis, err := strconv.ParseInt(at, 10, 64); err == nil {
		i.id = creation{at: millis}.id(name)
	}
	return i
}

// shortID returns the random part of an ID.
func shortID(id ID) string { return string(id[strings.LastIndex(string(id), "-")+1:]) }
