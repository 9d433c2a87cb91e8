package cluster

import (
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"klatch/internal/testkit"
	"klatch/internal/testkit/netsim"
	"klatch/proto"
)

func TestClusterSingleNode(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	a.say("no peer hears this")
	members := a.Members()
	if len(members) != 1 || !members[0].Self || !members[0].Alive || members[0].Meta.State != proto.Joining {
		t.Errorf("got members %+v, want one", members)
	}
	if err := a.Leave(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestPublishReachesAllPeers(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", seeds(a))
	c := startNode(t, "c", seeds(b))
	nodes := []*testNode{a, b, c}
	introduced(t, nodes...)

	for _, from := range nodes {
		from.say("by " + from.name)
	}
	for _, n := range nodes {
		for _, from := range nodes {
			if n != from {
				testkit.WaitFor(t, maxWait, n.name+" receives from "+from.name, func() bool {
					return n.received(from.name, "by "+from.name)
				})
			}
		}
		if n.received(n.name, "by "+n.name) {
			t.Errorf("%s received its own notification", n.name)
		}
	}
}

func TestPublishSplitsLargeBatches(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)

		items := make([]proto.Notification, 800)
		for i := range items {
			items[i] = invalidate(fmt.Sprintf("%0200d", i))
		}
		a.Publish(items...)
		for i := range items {
			testkit.WaitFor(t, maxWait, "all items arrive", func() bool {
				return b.received("a", fmt.Sprintf("%0200d", i))
			})
		}
		if sent := a.Stats().BatchesSent; sent < 10 {
			t.Errorf("%d items were sent in %d batches, want at least 10", len(items), sent)
		}
	})
}

func TestFirstContactRaisesBarrierOnce(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		a.say("before b was there")
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)
		for i := range 20 {
			a.say(fmt.Sprint(i))
			b.say(fmt.Sprint(i))
		}
		testkit.WaitFor(t, maxWait, "the last notification arrives", func() bool {
			return a.received("b", "19") && b.received("a", "19")
		})

		for _, n := range []*testNode{a, b} {
			if got := n.allBarriers(); !slices.Equal(got, []string{BarrierFirstContact}) {
				t.Errorf("%s raised barriers %v, want one first contact", n.name, got)
			}
		}
	})
}

func TestFirstContactWithoutPushPull(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		rarely := func(o *setup) { o.syncInterval = time.Hour }
		a := network.start(t, "a", rarely)
		b := network.start(t, "b", func(o *setup) { rarely(o); seeds(a)(o) })
		introduced(t, a, b)
		c := network.start(t, "c", func(o *setup) { rarely(o); seeds(b)(o) })
		c.say("before c has peers")
		introduced(t, a, b, c)
		if got := a.barrierCount(BarrierFirstContact); got != 2 {
			t.Errorf("a raised %d barriers for first contacts, want one for each peer", got)
		}
	})
}

func TestJoinRaisesBarrierOnlyIfNotificationsMayBeMissing(t *testing.T) {
	unknown := proto.Sender{Node: "c", Incarnation: 1}
	for name, tt := range map[string]struct {
		before, after func(a, c *testNode) // c joins in between
		barrier       bool
	}{
		"nothing published":    {},
		"published afterwards": {after: func(_, c *testNode) { c.say("x") }},
		"published before":     {before: func(_, c *testNode) { c.say("x") }, barrier: true},
		"first batch dropped":  {after: func(_, c *testNode) { c.seq.Add(1) }, barrier: true},
		"predecessor failed": {barrier: true, before: func(a, _ *testNode) {
			a.receiver.enqueueMessage(proto.EncodeMessage(proto.Heartbeat{Sender: unknown}))
		}},
		"predecessor was a member, but sent nothing": {barrier: true, before: func(a, _ *testNode) {
			a.members.put(&peer{node: &memberlist.Node{Addr: netsim.Addr(9).Addr().AsSlice()}, sender: unknown})
		}},
		"predecessor only had a record": {barrier: true, after: func(a, _ *testNode) {
			a.SetRegisteredNodes(time.Now(), []proto.Sender{unknown}) // read before c replaced the record
			a.SetRegisteredNodes(time.Now().Add(time.Millisecond), nil)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T, network *testNetwork) {
				a := network.start(t, "a", nil)
				introduced(t, a, network.start(t, "b", seeds(a)))
				c := network.create(t, "c", seeds(a))
				if tt.before != nil {
					tt.before(a, c)
				}
				c.Start()
				time.Sleep(500 * time.Millisecond)
				if tt.after != nil {
					tt.after(a, c)
				}
				time.Sleep(2 * time.Second)
				if got := a.allBarriers()[1:]; len(got) > 0 != tt.barrier || len(c.allBarriers()) == 0 {
					t.Errorf("a raised barriers %v, want any: %t; c raised %v, want its first",
						got, tt.barrier, c.allBarriers())
				}
			})
		})
	}
}

func TestSetStatePropagates(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", seeds(a))
	introduced(t, a, b)

	a.SetState(proto.Draining)
	for _, n := range []*testNode{a, b} {
		testkit.WaitFor(t, maxWait, n.name+" sees a draining", func() bool {
			m, ok := n.sees("a")
			return ok && m.Meta == proto.NodeMeta{
				Release: "test", HTTP: "127.0.0.1:7070", State: proto.Draining, Started: m.Meta.Started,
			}
		})
	}
}

func TestLeaveRaisesNoBarrier(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)

		b.say("the last thing")
		if err := b.Leave(t.Context()); err != nil {
			t.Fatal(err)
		}
		testkit.WaitFor(t, maxWait, "a no longer lists b", func() bool { return len(a.Members()) == 1 })
		if !a.received("b", "the last thing") {
			t.Error("what was queued before the leave did not arrive")
		}
		if got := a.allBarriers(); !slices.Equal(got, []string{BarrierFirstContact}) {
			t.Errorf("a raised barriers %v, want none when a member leaves", got)
		}
		if _, err := b.Join(t.Context(), a.address()); !errors.Is(err, ErrClosed) {
			t.Errorf("join after leave: %v, want ErrClosed", err)
		}
	})
}

func TestMemberFailureRaisesBarrier(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", seeds(a))
	introduced(t, a, b)

	b.Close()
	testkit.WaitFor(t, maxWait, "a raises the barrier", func() bool { return a.barrierCount(BarrierNodeFailed) == 1 })
	if _, alive := a.sees("b"); alive || len(a.Members()) != 2 {
		t.Errorf("members are %+v, want b among them, not alive", a.Members())
	}
}

func TestRestartRejoinsAtNewAddress(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	b := startNode(t, "b", seeds(a))
	introduced(t, a, b)
	old, barriers := b.address(), len(a.allBarriers())

	b.Close()
	b = startNode(t, "b", seeds(a))
	testkit.WaitFor(t, maxWait, "a sees b at its new address, and b sees a", func() bool {
		m, ok := a.sees("b")
		_, seen := b.sees("a")
		return ok && seen && m.Address == b.address() && m.Address != old
	})
	b.say("back")
	testkit.WaitFor(t, maxWait, "a receives from b", func() bool { return a.received("b", "back") })
	a.say("welcome")
	testkit.WaitFor(t, maxWait, "b receives from a", func() bool { return b.received("a", "welcome") })
	// Node a raises the barrier when it detects the old b's exit or on first contact with the new b, whichever comes
	// first.
	testkit.WaitFor(t, maxWait, "a raises the barrier", func() bool { return len(a.allBarriers()) > barriers })
}

func TestLaterNodeYieldsAContestedName(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		// The first node seen keeps a contested name, so wait until a has a heartbeat from b.
		testkit.WaitFor(t, maxWait, "a has a heartbeat from b", func() bool {
			return a.InSync(time.Now()) && len(a.Members()) == 2
		})
		time.Sleep(time.Millisecond) // the resolution of start times
		second := network.start(t, "b", seeds(a))

		testkit.WaitFor(t, maxWait, "the later node reports the clash", second.NameTaken)
		testkit.WaitFor(t, maxWait, "the name stands for the earlier node again", func() bool {
			m, _ := a.sees("b")
			return m.Address == b.address()
		})
	})
}

func TestJoinRejectsWrongLabelOrKey(t *testing.T) {
	t.Parallel()
	key := func(k string) func(*setup) { return func(o *setup) { o.Keys = [][]byte{[]byte(k)} } }
	label := func(l string) func(*setup) { return func(o *setup) { o.Label = l } }
	tests := []struct {
		name       string
		a, b       func(*setup)
		want       error
		byStream   string // the Stats.Rejected reason that the seed counts for a TCP message
		byDatagram string
	}{
		{"other label", label("one"), label("two"), ErrOtherCluster, rejectLabel, rejectLabel},
		{"other key", key("0123456789abcdef"), key("fedcba9876543210"), ErrOtherKey, rejectKey, rejectKey},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			a := startNode(t, "a", tt.a)
			b := startNode(t, "b", func(o *setup) { tt.b(o); seeds(a)(o) })

			refusals := func() int { return b.logs.FilterMessageSnippet("cannot join the seed").Len() }
			testkit.WaitFor(t, maxWait, "b says that its seed was not joined", func() bool { return refusals() > 0 })
			for range 3 {
				if n, err := b.Join(t.Context(), a.address()); n != 0 || !errors.Is(err, tt.want) {
					t.Errorf("joined %d, %v; want %v", n, err, tt.want)
				}
			}
			<-b.SeedsTried()
			if refused := b.Refused(); errors.Is(refused, ErrOtherKey) != (tt.want == ErrOtherKey) {
				t.Errorf("Refused() = %v, want ErrOtherKey only for a key mismatch", refused)
			}
			for _, n := range []*testNode{a, b} {
				if len(n.Members()) != 1 {
					t.Errorf("%s has members %+v, want only itself", n.name, n.Members())
				}
			}
			if refusals() != 1 {
				t.Errorf("b logged the failed join %d times, want 1", refusals())
			}

			before, streams := a.Stats().Rejected[tt.byDatagram], a.Stats().Rejected[tt.byStream]
			if streams < 3 {
				t.Errorf("a counted %d refused TCP messages for %s, want at least the three joins",
					streams, tt.byStream)
			}
			const datagrams = 50
			to := memberlist.Address{Addr: a.address()}
			for range datagrams {
				if err := b.memberlist.SendToAddress(to, []byte("hello")); err != nil {
					t.Fatal(err)
				}
			}
			testkit.WaitFor(t, maxWait, "a counts the datagrams", func() bool {
				return a.Stats().Rejected[tt.byDatagram] >= before+datagrams
			})
			lines := map[string]int{}
			for _, line := range a.logs.FilterMessageSnippet("refused a message").All() {
				lines[line.ContextMap()["reason"].(string)]++
			}
			want := map[string]int{tt.byStream: 1, tt.byDatagram: 1}
			if !maps.Equal(lines, want) {
				t.Errorf("a logged rejections %v, want once each: %v", lines, want)
			}
		})
	}
}

func TestClusterRejectsUnencryptedNode(t *testing.T) {
	t.Parallel()
	a := startNode(t, "a", nil)
	conf := memberlist.DefaultLocalConfig()
	conf.Name, conf.Label, conf.Logger =
		memberName(proto.Sender{Node: "x", Incarnation: 1}), defaultLabel, log.New(io.Discard, "", 0)
	conf.BindAddr, conf.BindPort, conf.AdvertisePort = "127.0.0.1", 0, 0
	conf.DelegateProtocolVersion, conf.DelegateProtocolMin, conf.DelegateProtocolMax =
		delegateProtocolMax, delegateProtocolMin, delegateProtocolMax
	outsider, err := memberlist.Create(conf)
	if err != nil {
		t.Fatal(err)
	}
	defer outsider.Shutdown()
	if n, err := outsider.Join([]string{a.address()}); n != 0 || err == nil {
		t.Errorf("Join() without a key = %d, %v, want 0 and an error", n, err)
	}
	forged := proto.EncodeMessage(proto.State{Items: []proto.Notification{invalidate("forged")}})
	before := a.Stats().Rejected[rejectKey]
	const datagrams = 20
	for range datagrams {
		if err := outsider.SendToAddress(memberlist.Address{Addr: a.address()}, forged); err != nil {
			t.Fatal(err)
		}
	}
	testkit.WaitFor(t, maxWait, "a refuses the datagrams", func() bool {
		return a.Stats().Rejected[rejectKey] >= before+datagrams
	})
	a.recorder.mu.Lock()
	defer a.recorder.mu.Unlock()
	if members := a.Members(); len(members) != 1 || len(a.applied) > 0 {
		t.Errorf("got members %+v and notifications %v, want only a and none", members, a.applied)
	}
}

func TestNewRejectsInvalidOptions(t *testing.T) {
	tests := []struct {
		name   string
		change func(*setup)
		want   error
	}{
		{"no name", func(o *setup) { o.Name = "" }, ErrInvalid},
		{"bad name", func(o *setup) { o.Name = "Node_1" }, ErrInvalid},
		{"long name", func(o *setup) { o.Name = strings.Repeat("a", 33) }, ErrInvalid},
		{"no incarnation", func(o *setup) { o.Incarnation = 0 }, ErrInvalid},
		{"no handler", func(o *setup) { o.Handler = nil }, ErrInvalid},
		{"long label", func(o *setup) { o.Label = strings.Repeat("a", 65) }, ErrInvalid},
		{"no key", func(o *setup) { o.Keys = nil }, ErrInvalid},
		{"short key", func(o *setup) { o.Keys = [][]byte{[]byte("short")} }, ErrInvalid},
		{"seed with a wrong port", func(o *setup) { o.Seeds = []string{"node-1:x"} }, ErrInvalid},
		{"too much meta", func(o *setup) { o.Meta.HTTP = strings.Repeat("a", 600) }, ErrInvalid},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			opts := setup{Options{Name: "a", Incarnation: 1, Keys: [][]byte{testKey}}, Services{Handler: &recorder{}}}
			tt.change(&opts)
			c, err := New(opts.Options)
			if err == nil {
				err = c.Start(opts.Services)
			}
			if !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
			if c != nil {
				c.Close()
			}
		})
	}
}

func TestHeartbeatRevealsALostBatchWithoutDatagrams(t *testing.T) {
	simulate(t, func(t *testing.T, network *testNetwork) {
		a := network.start(t, "a", nil)
		b := network.start(t, "b", seeds(a))
		introduced(t, a, b)
		network.SetConditions(netsim.Conditions{Delay: time.Millisecond, BlockPackets: true})
		before := len(a.allBarriers())
		b.seq.Add(1)
		time.Sleep(2 * heartbeatEvery)
		if got := a.allBarriers()[before:]; len(got) != 1 {
			t.Errorf("a raised the barriers %v, want one", got)
		}
	})
}
