package resp

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record/quota"
	"klatch/internal/testkit/fake"
	"klatch/store"
)

// expectEvents requires exactly these events, each an event and a key, on a connection that has subscribed to "*".
func (c *testClient) expectEvents(events ...string) {
	c.t.Helper()
	synctest.Wait()
	want := ""
	for _, event := range events {
		want += frame("*", "pmessage * __keyevent@0__:"+event) + " | "
	}
	_ = c.net.SetDeadline(time.Now().Add(time.Minute))
	c.expect("ping v", want+frame("*", "pong v"))
}

func TestKeyspaceEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		subscriber, c := connect(t, nodes[0].listener), connect(t, nodes[1].listener)
		c.expect("set off 1", "+OK")
		subscriber.expect("config set notify-keyspace-events E$gx; psubscribe *",
			"+OK | "+frame("*", "psubscribe * :1"))
		c.expect("flushall; config get notify-keyspace-events", "+OK | "+frame("*", "notify-keyspace-events g$xE"))
		subscriber.expectEvents()

		c.expect("set a 1; del a none; setnx a 1; setnx a 2; incr a; rename a b; expire b -1",
			"+OK | :1 | :1 | :0 | :2 | +OK | :1")
		subscriber.expectEvents("set a", "del a", "set a", "del b")
		c.expect(`sadd s 1; sunionstore s s; srem s 1; eval "redis.call('set','l',1) redis.call('del','l')" 0`,
			":1 | :1 | :1 | $-1")
		subscriber.expectEvents("del s", "set l", "del l")

		c.expect("auth other; config get notify-keyspace-events; set a 1; reset",
			"+OK | *2 | $22 | notify-keyspace-events | $0 |  | +OK | +RESET")
		c.expect("config set notify-keyspace-events KA; select 1; set a 1", "+OK | +OK | +OK")
		subscriber.expect("", frame("*", "pmessage * __keyspace@1__:a set"))
		subscriber.expectEvents()
	})
}

func TestExpiredEventIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		subscriber, a, b := connect(t, nodes[0].listener), connect(t, nodes[0].listener), connect(t, nodes[1].listener)
		subscriber.expect("config set notify-keyspace-events Ex; psubscribe *",
			"+OK | "+frame("*", "psubscribe * :1"))
		for _, c := range []*testClient{a, b} {
			_ = c.net.SetDeadline(time.Now().Add(time.Hour))
		}

		// Both nodes have a timer.
		a.expect("set k 1 ex 100", "+OK")
		b.expect("expire k 101", ":1")
		time.Sleep(101*time.Second - time.Millisecond)
		subscriber.expectEvents()
		time.Sleep(time.Millisecond)
		subscriber.expectEvents("expired k")

		// The writer fails.
		for _, key := range []string{"read", "written", "idle"} {
			b.expect(fmt.Sprintf("set %s 1 ex 1", key), "+OK")
		}
		nodes[1].values.Close()
		time.Sleep(time.Minute)
		subscriber.expectEvents()
		a.expect("exists read", ":0")
		subscriber.expectEvents("expired read")
		a.expect("set written 2", "+OK")
		subscriber.expectEvents("expired written")
		for _, want := range [][]string{{"expired idle"}, nil} {
			if _, err := nodes[0].values.Reclaim(t.Context(), nodes[0].store,
				quota.Reclaim{Tenant: "t", Above: 1 << 30}); err != nil {
				t.Fatal(err)
			}
			subscriber.expectEvents(want...)
		}
	})
}

func TestDeleteInPartsPublishesEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNodes(t, 0)[0]
		subscriber, c := connect(t, node.listener), connect(t, node.listener)
		subscriber.expect("config set notify-keyspace-events Eg; psubscribe *", "+OK | "+frame("*", "psubscribe * :1"))
		c.expect("mset a 1 z 1", "+OK")
		node.store.Inject(fake.Transact, func(*fake.Op) error {
			node.store.Inject(fake.Transact, (*fake.Op).Apply)
			return store.ErrTooLarge
		})
		c.expect("del a none z", ":2")
		subscriber.expectEvents("del a", "del z")
	})
}
