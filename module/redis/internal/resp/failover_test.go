package resp

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap/zaptest"

	"klatch/internal/clock"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/module/redis/internal/keyspace"
	"klatch/store/memory"
)

// startSentinel starts a server that watches nodes. The password of a tenant is its space.
func startSentinel(t *testing.T, nodes *testTopology) (listener *netsim.Listener, stop func()) {
	s := memory.New(memory.Options{})
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
	values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
	if err != nil {
		t.Fatal(err)
	}
	options := Options{Values: values, Logger: zaptest.NewLogger(t)}
	options.Login = func(_, _, space string) Grant {
		return func() *keyspace.Manager { return values.Tenant(space) }
	}
	nodes.attach(&options)
	server, listener := New(options), netsim.Listen(t)
	go server.Serve(listener)
	go func() {
		for err := error(nil); err == nil; err = clock.Sleep(t.Context(), FailoverInterval) {
			server.AnnounceFailovers()
		}
	}()
	synctest.Wait()
	stop = func() {
		listener.Close()
		server.Close(context.Background())
	}
	t.Cleanup(func() {
		stop()
		values.Close()
		s.Close()
	})
	return listener, stop
}

func switched(text string) string { return bulkArray("message", "+switch-master", text) }

func TestFailoverIsAnnouncedOncePerLostMaster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newTestTopology()
		server, _ := startSentinel(t, nodes)
		c, other := connect(t, server), connect(t, server)
		c.expect("sentinel replicas app; sentinel replicas mymaster; subscribe +switch-master",
			"*0 | *0 | "+frame("*", "subscribe +switch-master :1"))
		other.expect("auth shop; psubscribe [-+]sdown", "+OK | "+frame("*", "psubscribe [-+]sdown :1"))
		const pong = " | *2 | $4 | pong | $0 | "
		expect := func(old, next string) {
			t.Helper()
			time.Sleep(2 * peerDelay)
			c.expect("ping", switched("app "+old+" "+next)+" | "+switched("mymaster "+old+" "+next)+pong)
			other.expect("ping", bulkArray("pmessage", "[-+]sdown", "+sdown", "master mymaster "+old)+pong)
		}
		nodes.set(1, false, false) // it has never been the master
		time.Sleep(2 * peerDelay)
		c.expect("ping", pong[3:])
		nodes.set(0, false, true)
		expect("b 2", "fd00::3 3")

		nodes.set(2, false, false) // there is nowhere to go until a node is ready again
		time.Sleep(2 * peerDelay)
		nodes.set(1, true, false)
		expect("fd00::3 3", "a 1")

		nodes.set(0, true, false)
		nodes.set(1, false, false)
		time.Sleep(peerDelay - 2*FailoverInterval)
		c.expect("ping", pong[3:])
		expect("a 1", "b 2")
	})
}

func TestSentinelIsAnnouncedOnceWhenItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newTestTopology()
		nodes.set(1, false, false)
		server, _ := startSentinel(t, nodes)
		c := connect(t, server)
		c.expect("psubscribe +sentinel", frame("*", "psubscribe +sentinel :1"))
		nodes.set(1, true, false)
		time.Sleep(4 * FailoverInterval)
		event := bulkArray("pmessage", "+sentinel", "+sentinel", "sentinel a a 1 @ mymaster b 2")
		c.expect("ping", event+" | *2 | $4 | pong | $0 | ")
	})
}

func TestFailoverIsAnnouncedBeforeConnectionsClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := newTestTopology()
		server, stop := startSentinel(t, nodes)
		c := connect(t, server)
		c.expect("subscribe +switch-master", frame("*", "subscribe +switch-master :1"))
		nodes.set(0, false, true)
		go stop()
		want := strings.ReplaceAll(switched("mymaster b 2 fd00::3 3"), " | ", "\r\n") + "\r\n"
		if got, _ := c.replies.ReadString(0); got != want {
			t.Errorf("received %q before the end, want %q", got, want)
		}
	})
}

func TestSentinelSubscriptionsIncludeThoseOfNodeRedis(t *testing.T) {
	for name, want := range map[string]bool{
		"switch-master": true, "[-+]sdown": true, "+slave": true, "+sentinel": true, "[-+]odown": true,
		"+slave-reconf-done": true, "*": false, "[-+]news": false, "[-+]slave": false,
	} {
		if got := isSentinelSubscription(name); got != want {
			t.Errorf("isSentinelSubscription(%q) = %t, want %t", name, got, want)
		}
	}
}

func TestFailoverRemembersRecentNames(t *testing.T) {
	f := failover{names: map[string][]string{}}
	for i := range 100 {
		for _, name := range []string{fmt.Sprint(i), "app", "two words", strings.Repeat("x", maxMasterName+1)} {
			f.remember("t", []byte(name))
			f.remember("", []byte(name))
		}
	}
	if got := f.names["t"]; len(f.names) != 1 || len(got) != maxMasterNames ||
		!slices.Equal(got[len(got)-3:], []string{"98", "99", "app"}) {
		t.Errorf("names = %q, want the last %d valid names of one tenant", f.names, maxMasterNames)
	}
}
