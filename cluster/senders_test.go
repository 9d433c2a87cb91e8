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

func TestSendersReportFirstContactOnce(t *testing.T) {
	o := newSenders()
	if first := o.batch(alice, 17, start); !first {
		t.Error("an unknown sender was not reported as a first contact")
	}
	if first := o.batch(alice, 18, start); first {
		t.Error("a known sender was reported as a first contact")
	}
	if first := o.setHighWater(proto.Sender{Node: "alice", Incarnation: 2}, 0, start); !first {
		t.Error("a new incarnation was not reported as a first contact")
	}
	if first := o.batch(alice, 19, start); first {
		t.Error("a late datagram from the old incarnation was reported as a first contact")
	}
	if _, missing := o.next(); missing {
		t.Error("batches are missing, but there was no gap")
	}
}

func TestSendersRequestThenAbandonGap(t *testing.T) {
	tests := []struct {
		name   string
		arrive func(o *senders)
		want   bool
	}{
		{"nothing missing", func(o *senders) { o.batch(alice, 11, start) }, false},
		{"batch skipped", func(o *senders) { o.batch(alice, 12, start) }, true},
		{"batch late", func(o *senders) { o.batch(alice, 12, start); o.batch(alice, 11, start) }, false},
		{"last batch lost, then a heartbeat", func(o *senders) { o.setHighWater(alice, 11, start) }, true},
		{"last batch lost, then the sender left", func(o *senders) { o.leave(alice, 11, start) }, true},
		{"covered by a barrier", func(o *senders) { o.batch(alice, 12, start); o.closeGaps() }, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := newSenders()
			o.setHighWater(alice, 10, start)
			tt.arrive(o)

			if ask, giveUp := o.due(start.Add(grace - 1)); len(ask) > 0 || giveUp {
				t.Error("due() during the grace period reported work, want none")
			}
			if ask, giveUp := o.due(start.Add(grace)); giveUp || len(ask) > 0 != tt.want {
				t.Errorf("after the grace: got request %v and giveUp %v, want a request: %v", ask, giveUp, tt.want)
			}
			if _, giveUp := o.due(start.Add(repairWithin)); giveUp != tt.want {
				t.Errorf("after repairWithin: got giveUp %v, want %v", giveUp, tt.want)
			}
		})
	}
}

func TestSendersAbandonUnrepairableGap(t *testing.T) {
	tests := []struct {
		name   string
		arrive func(o *senders)
		after  time.Duration
	}{
		{"the sender is gone", func(o *senders) { o.leave(alice, 11, start); o.depart(alice) }, grace},
		{"too many numbers", func(o *senders) { o.setHighWater(alice, 11+maxMissing, start) }, 0},
		{"too many gaps", func(o *senders) {
			for i := range uint64(maxGaps + 1) {
				o.batch(alice, 12+2*i, start)
			}
		}, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := newSenders()
			o.setHighWater(alice, 10, start)
			tt.arrive(o)
			if _, giveUp := o.due(start.Add(tt.after)); !giveUp {
				t.Errorf("not given up after %v", tt.after)
			}
		})
	}
}

func TestSendersBackOffRepairRequests(t *testing.T) {
	o := newSenders()
	o.setHighWater(alice, 10, start)
	o.setHighWater(alice, 12, start)
	var requested []time.Duration
	for after := time.Duration(0); after < repairWithin; after += time.Millisecond {
		if ask, _ := o.due(start.Add(after)); len(ask) > 0 {
			requested = append(requested, after)
		}
	}
	if len(requested) != 7 || requested[0] != grace {
		t.Fatalf("requested after %v, want seven requests, the first after %v", requested, grace)
	}
	for i := 2; i < len(requested); i++ {
		if before, pause := requested[i-1]-requested[i-2], requested[i]-requested[i-1]; pause <= before {
			t.Errorf("requested after %v: the pause of %v is not longer than the one before, %v",
				requested, pause, before)
		}
	}
}

func TestDepart(t *testing.T) {
	tests := []struct {
		name   string
		arrive func(o *senders)
		polite bool
	}{
		{"never seen", func(o *senders) {}, false},
		{"did not leave", func(o *senders) { o.batch(alice, 1, start) }, false},
		{"left", func(o *senders) { o.batch(alice, 1, start); o.leave(alice, 1, start) }, true},
		{"leave message overtook the last batch", func(o *senders) {
			o.batch(alice, 1, start)
			o.leave(alice, 2, start)
			o.batch(alice, 2, start)
		}, true},
		{"batch after the leave message", func(o *senders) {
			o.batch(alice, 1, start)
			o.leave(alice, 1, start)
			o.batch(alice, 2, start)
		}, false},
		{"batch after the leave message overtook it", func(o *senders) {
			o.batch(alice, 2, start)
			o.leave(alice, 1, start)
		}, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			o := newSenders()
			tt.arrive(o)
			if got := o.left(alice); got != tt.polite {
				t.Errorf("left: got %v, want %v", got, tt.polite)
			}
		})
	}
}

func TestSendersResumeAfterRejoin(t *testing.T) {
	o := newSenders()
	o.batch(alice, 1, start)
	o.depart(alice)
	if o.batch(alice, 2, start) {
		t.Error("a known sender was reported as a first contact")
	}
	if last := o.contiguous(alice); last != 2 || o.departed(alice) {
		t.Errorf("contiguous up to %d, want 2", last)
	}
}

func TestSendersAreBounded(t *testing.T) {
	o := newSenders()
	o.batch(alice, 1, start)
	for i := range 2 * maxSenders {
		name := fmt.Sprintf("pod-%d", i)
		o.batch(proto.Sender{Node: name, Incarnation: 1}, 1, start.Add(time.Duration(i)))
		o.depart(proto.Sender{Node: name, Incarnation: 1})
	}
	if len(o.known) > maxSenders {
		t.Errorf("tracking %d senders, want at most %d", len(o.known), maxSenders)
	}
	if first := o.batch(alice, 2, start); first {
		t.Error("a live member was evicted before the departed ones")
	}
}

// After a faulty node forges a batch number that the sender never used, real gaps must still be detected.
func TestSendersRecoverFromBogusNumbers(t *testing.T) {
	for _, wild := range []uint64{1 << 20, maxNumber} {
		o := newSenders()
		o.setHighWater(alice, 10, start)
		o.setHighWater(alice, wild, start)
		if _, giveUp := o.due(start); !giveUp {
			t.Errorf("%d: no barrier for the batches that seem to be missing", wild)
		}
		o.closeGaps()
		if first := o.setHighWater(alice, 11, start); !first {
			t.Errorf("%d: no barrier for the batches that were not tracked", wild)
		}
		o.batch(alice, 13, start)
		if ask, _ := o.due(start.Add(grace)); len(ask) != 1 {
			t.Errorf("%d: due() requests %v, want 12", wild, ask)
		}
	}
}
