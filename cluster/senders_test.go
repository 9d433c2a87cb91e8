package cluster

import (
	"fmt"
	"testing"
	"time"

	"klatch/proto"
)

var (
	self  = proto.Sender{Node: "self", Incarnation: 1}
	alice = proto.Sender{Node: "alice", Incarnation: 1}
	bob   = proto.Sender{Node: "bob", Incarnation: 1}
	start = time.Unix(1000, 0)
)

func TestReceiverTracksBatchNumbers(t *testing.T) {
	batch := func(n uint64) proto.Message { return proto.Batch{Sender: alice, Seq: n} }
	heartbeat := func(n uint64) proto.Message { return proto.Heartbeat{Sender: alice, Last: n} }
	leave := func(n uint64) proto.Message { return proto.Leave{Sender: alice, Last: n} }
	type messages []proto.Message
	for name, tt := range map[string]struct {
		arrive  messages // after batch 10
		gaps    int
		applied uint64
		left    bool
	}{
		"nothing missing":           {messages{batch(11), heartbeat(11)}, 0, 11, false},
		"batch skipped":             {messages{batch(12), heartbeat(12)}, 1, 12, false},
		"last batch lost":           {messages{heartbeat(11), batch(12)}, 1, 12, false},
		"old connection delivers":   {messages{batch(12), batch(11), heartbeat(11), batch(13)}, 1, 13, false},
		"left":                      {messages{leave(11), heartbeat(11)}, 0, 11, true},
		"left after a loss":         {messages{leave(12), batch(11)}, 1, 12, true},
		"batch after leaving":       {messages{leave(11), batch(12)}, 0, 12, false},
		"batch overtook the leave":  {messages{batch(12), leave(11)}, 1, 12, false},
		"gap after a forged number": {messages{heartbeat(1 << 20), heartbeat(11), batch(13)}, 3, 13, false},
		"gap after the last number": {messages{heartbeat(1<<64 - 1), batch(11), batch(13)}, 3, 13, false},
	} {
		rec := new(recorder)
		r := quietReceiver(rec)
		for _, m := range append(messages{batch(10)}, tt.arrive...) {
			r.receive(proto.EncodeMessage(m), start)
		}
		if rec.barrierCount(BarrierFirstContact) != 1 || rec.barrierCount(BarrierGap) != tt.gaps {
			t.Errorf("%s: barriers = %v, want a first contact and %d gaps", name, rec.allBarriers(), tt.gaps)
		}
		if applied, left := r.senders.applied(alice), r.senders.left(alice); applied != tt.applied || left != tt.left {
			t.Errorf("%s: applied %d, left: %t; want %d, %t", name, applied, left, tt.applied, tt.left)
		}
	}
}

func TestReceiverReportsFirstContactOncePerIncarnation(t *testing.T) {
	restarted := proto.Sender{Node: alice.Node, Incarnation: alice.Incarnation + 1}
	rec := new(recorder)
	r := quietReceiver(rec)
	for _, step := range []struct {
		name     string
		message  proto.Message
		contacts int
	}{
		{"unknown sender", proto.Batch{Sender: alice, Seq: 17}, 1},
		{"known sender", proto.Batch{Sender: alice, Seq: 18}, 1},
		{"new incarnation", proto.Heartbeat{Sender: restarted}, 2},
		{"late batch of the old incarnation", proto.Batch{Sender: alice, Seq: 19}, 2},
	} {
		r.receive(proto.EncodeMessage(step.message), start)
		if rec.barrierCount(BarrierFirstContact) != step.contacts || rec.barrierCount(BarrierGap) != 0 {
			t.Errorf("%s: barriers = %v, want only %d first contacts", step.name, rec.allBarriers(), step.contacts)
		}
	}
}

func TestSendersResumeAfterRejoin(t *testing.T) {
	o := newSenders()
	o.advance(alice, 1, false, start)
	o.depart(alice)
	if !o.knows(alice) || o.misses(alice, 1) {
		t.Error("the departed sender's number is lost")
	}
	o.advance(alice, 2, false, start)
	if last := o.applied(alice); last != 2 || o.departed(alice) {
		t.Errorf("applied up to %d, departed: %t; want 2, false", last, o.departed(alice))
	}
}

func TestSendersAreBounded(t *testing.T) {
	o := newSenders()
	o.advance(alice, 1, false, start)
	for i := range 2 * maxSenders {
		name := fmt.Sprintf("pod-%d", i)
		o.advance(proto.Sender{Node: name, Incarnation: 1}, 1, false, start.Add(time.Duration(i)))
		o.depart(proto.Sender{Node: name, Incarnation: 1})
	}
	if len(o.known) > maxSenders {
		t.Errorf("tracking %d senders, want at most %d", len(o.known), maxSenders)
	}
	if !o.knows(alice) {
		t.Error("a live member was evicted before the departed ones")
	}
}
