package resp

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/internal/testkit/netsim"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/keyspace/pubsub"
	"klatch/proto"
	"klatch/store/memory"
)

// hubLink connects a hub to its only peer.
type hubLink struct{ peer *pubsub.Hub }

func (l hubLink) Broadcast(p []byte) int          { l.SendTo(proto.Sender{}, p); return 1 }
func (l hubLink) SendTo(_ proto.Sender, p []byte) { l.peer.Receive(proto.Sender{}, p, time.Time{}) }
func (l hubLink) AwaitStreams(context.Context)    {}

func linkedHubs() *[2]pubsub.Hub {
	hubs := new([2]pubsub.Hub)
	for i := range hubs {
		hubs[i].Peers = hubLink{&hubs[1-i]}
	}
	return hubs
}

// linkedNode is a node that exchanges messages and invalidations with another. AUTH with a tenant's name selects it.
type linkedNode struct {
	listener *netsim.Listener
	values   *keyspace.Manager
	store    *fake.Store
}

// startNodes starts two linked nodes. nearCache is record.Options.MaxBytes.
func startNodes(t *testing.T, nearCache uint64) (nodes [2]linkedNode) {
	s, hubs := memory.New(memory.Options{}), linkedHubs()
	t.Cleanup(func() { s.Close() })
	var engines [2]*record.Engine
	for i := range nodes {
		n := &nodes[i]
		n.store = fake.NewStore(s)
		engines[i] = record.New(record.Options{
			Store: n.store, Writer: uint64(i + 1), MaxBytes: nearCache,
			Publisher: fake.Publisher{Deliver: func(n proto.Notification) { engines[1-i].Apply(proto.Sender{}, n) }},
		})
		var err error
		n.values, err = keyspace.New(keyspace.Options{
			Records: engines[i], Tenant: "t", Publish: func(space, channel, message string) {
				hubs[i].Publish(space, pubsub.Message{Channel: channel, Payload: []byte(message)})
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.values.Close)
		n.listener = startOn(t, s, 0, "", func(o *Options) {
			o.Values, o.Hub = n.values, &hubs[i]
			o.Login = func(_, _, space string) Grant {
				values := n.values.Tenant(space)
				return func() *keyspace.Manager { return values }
			}
		})
	}
	return nodes
}

func startLinked(t *testing.T) (a, b *netsim.Listener) {
	nodes := startNodes(t, 0)
	return nodes[0].listener, nodes[1].listener
}

// frame formats an array or push for expect. Words that begin with a colon are integers.
func frame(kind, words string) string {
	fields := strings.Fields(words)
	text := fmt.Sprint(kind, len(fields))
	for _, word := range fields {
		if word[0] != ':' {
			text += fmt.Sprintf(" | $%d", len(word))
		}
		text += " | " + word
	}
	return text
}

func frames(kind string, all ...string) string {
	for i, words := range all {
		all[i] = frame(kind, words)
	}
	return strings.Join(all, " | ")
}

func TestPubSubAcrossNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startLinked(t)
		near, far, publisher := connect(t, a), connect(t, b), connect(t, a)
		near.expect("subscribe x", frame("*", "subscribe x :1"))
		far.expect("subscribe x x; psubscribe x*; ssubscribe x",
			frames("*", "subscribe x :1", "subscribe x :1", "psubscribe x* :2", "ssubscribe x :1"))
		publisher.expect("pubsub numsub x y; pubsub channels; pubsub channels y*; pubsub numpat; pubsub shardnumsub x",
			frames("*", "x :2 y :0", "x", "")+" | :1 | "+frame("*", "x :1"))
		publisher.expect("publish x 1; publish xy 2; spublish x 3", ":1 | :0 | :0")
		near.expect("", frame("*", "message x 1"))
		far.expect("", frames("*", "message x 1", "pmessage x* x 1", "pmessage x* xy 2", "smessage x 3"))

		near.expect("ping v; get k", frame("*", "pong v")+" | -ERR Can't execute 'get': only (P|S)SUBSCRIBE / "+
			"(P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
		near.expect("unsubscribe; unsubscribe; ping",
			frame("*", "unsubscribe x :0")+" | *3 | $11 | unsubscribe | $-1 | :0 | +PONG")
		far.expect("reset", "+RESET")
		publisher.expect("publish x 4; pubsub channels; pubsub shardchannels; pubsub numpat", ":0 | *0 | *0 | :0")
		far.expect("ping", "+PONG")
	})
}

// hello3 switches to RESP3.
func (c *testClient) hello3() *testClient {
	c.t.Helper()
	c.expect("hello 3", "%7")
	for line := ""; line != "*0\r\n"; {
		var err error
		if line, err = c.replies.ReadString('\n'); err != nil {
			c.t.Fatal(err)
		}
	}
	return c
}

func TestPubSubKeepsTenantsApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startLinked(t)
		subscriber, other := connect(t, a).hello3(), connect(t, b)
		subscriber.expect("psubscribe *", frame(">", "psubscribe * :1"))
		other.expect("auth other; publish x 1; pubsub numpat; reset; publish x 2", "+OK | :0 | :0 | +RESET | :0")
		subscriber.expect("get k", frame(">", "pmessage * x 2")+" | _")
		subscriber.expect("auth other", "+OK")
		other.expect("publish x 3; pubsub numpat", ":0 | :0")
		subscriber.expect("ping", "+PONG")
	})
}

// The writers contend for one key, so transactions are retried, and those of one node share a batch.
func TestPublishIsSentOnceAfterTheCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := startLinked(t)
		subscriber, c := connect(t, a), connect(t, b)
		subscriber.expect("subscribe x", frame("*", "subscribe x :1"))
		const clients, rounds = 4, 5
		var writers sync.WaitGroup
		for i := range clients {
			writer := connect(t, []*netsim.Listener{a, b}[i%2])
			writers.Go(func() {
				for range rounds {
					writer.expect(`eval "redis.call('publish','x',100+redis.call('incr','n'))" 0`, "$-1")
				}
			})
		}
		writers.Wait()
		seen := map[string]bool{}
		for range clients * rounds {
			message := make([]byte, len("*3\r\n$7\r\nmessage\r\n$1\r\nx\r\n$3\r\n101\r\n"))
			if _, err := io.ReadFull(subscriber.replies, message); err != nil || seen[string(message)] {
				t.Fatalf("got %q, %v, want a new message", message, err)
			}
			seen[string(message)] = true
		}
		c.expect("watch k; set k 1; multi; publish x watched; exec", "+OK | +OK | +OK | +QUEUED | *-1")
		c.expect("multi; publish x 1; subscribe y; exec", "+OK | +QUEUED | "+
			"-ERR Command not allowed inside a transaction | -"+string(errAborted))
		c.expect(`eval "redis.call('publish','x','aborted') local t={} t[1]=t return t" 0`,
			"-ERR reached lua stack limit")
		c.expect("multi; publish x last; exec", "+OK | +QUEUED | *1 | :0")
		subscriber.expect("", frame("*", "message x last"))
	})
}

func TestSlowSubscriberIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		buffers, hub := budget.New(1<<20), new(pubsub.Hub)
		server := start(t, "", func(o *Options) { o.Buffers, o.Hub = buffers, hub })
		slow, fast := connect(t, server), connect(t, server)
		slow.expect("subscribe x", frame("*", "subscribe x :1"))
		fast.expect("subscribe x", frame("*", "subscribe x :1"))
		payload := strings.Repeat("v", 30<<10)
		for range 100 {
			hub.Publish("t", pubsub.Message{Channel: "x", Payload: []byte(payload)})
			fast.expect("", frame("*", "message x "+payload))
		}
		synctest.Wait()
		used, _ := buffers.Stats()
		if got := hub.Receivers("t", pubsub.Message{Channel: "x"}); got != 1 || used != 0 {
			t.Errorf("%d subscribers hold %d bytes, want 1 and 0", got, used)
		}
	})
}

func TestEventsCoverPagedCollections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		writer := connect(t, nodes[1].listener)
		writer.expect("config set notify-keyspace-events Egx; hset h f 0 "+growth.Repeat("field# 012345678", " ", 1999),
			"+OK | :2000")
		subscriber := connect(t, nodes[0].listener)
		subscriber.expect("psubscribe *", frame("*", "psubscribe * :1"))
		writer.expect("pexpire h 100", ":1")
		time.Sleep(time.Second)
		subscriber.expectEvents("expired h")
	})
}

func TestTransactionCannotChangeTenant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, startNodes(t, 0)[0].listener)
		for _, login := range []string{"auth other", "hello 2 AUTH u other", "hello 2 setname n auth u other"} {
			c.expect("multi; "+login+"; exec",
				"+OK | -ERR Command not allowed inside a transaction | -"+string(errAborted))
		}
		c.expect("multi; hello 2 setname auth; discard", "+OK | +QUEUED | +OK")
	})
}
