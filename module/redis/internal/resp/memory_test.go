package resp

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/budget"
	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/module/redis/internal/keyspace"
	"klatch/module/redis/internal/keyspace/pubsub"
	"klatch/store/memory"
)

const overloadedReply = "-TRYAGAIN node overloaded: not enough memory for the command or its reply; command not applied"

// largeText is larger than the window of a simulated connection.
var largeText = strings.Repeat("0123456789", 50_000)

// largeBulk is largeText as a bulk string, in the notation of expect.
var largeBulk = fmt.Sprintf("$%d | %s", len(largeText), largeText)

// setLarge returns a command that sets a one-letter key to largeText.
func setLarge(key string) string {
	return fmt.Sprintf("*3; $3; SET; $1; %s; $%d; %s", key, len(largeText), largeText)
}

// withBudget runs test on a server with a budget of 4 MiB, in which the key a is set to largeText. Afterwards, it
// checks that the budget has been returned.
func withBudget(t *testing.T, test func(*testing.T, *netsim.Listener, *budget.Budget)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := budget.New(4 << 20)
		server := start(t, "", func(o *Options) { o.Buffers = b })
		connect(t, server).expect(setLarge("a"), "+OK")
		test(t, server, b)
		time.Sleep(2 * time.Minute)
		if used, _ := b.Stats(); used != 0 {
			t.Errorf("%d bytes are still reserved, want 0", used)
		}
	})
}

// exhaust reserves all that the test tenant may hold.
func exhaust(b *budget.Budget) (release func()) {
	held := &budget.Reservation{Budget: b, Account: "t"}
	for size := 0; held.Grow(size); size += 1 << 10 {
	}
	return held.Release
}

func TestLargeRepliesKeepTheirOrder(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, _ *budget.Budget) {
		c := connect(t, server)
		c.expect("set b 1; mget a b a; get a; ping",
			"+OK | *3 | "+largeBulk+" | $1 | 1 | "+largeBulk+" | "+largeBulk+" | +PONG")
		c.expect("multi; get a; incr b; exec", "+OK | +QUEUED | +QUEUED | *2 | "+largeBulk+" | :2")
		c.expect(strings.Repeat("get a; ", 20)+"ping", strings.Repeat(largeBulk+" | ", 20)+"+PONG")
		c.expect(`eval "return #redis.call('get', 'a')" 0`, ":500000")
	})
}

func TestLargeStringIsNotCopied(t *testing.T) {
	r := reply{streams: true}
	if r.bulk([]byte(largeText)); cap(r.buf) > 100 || r.size() < len(largeText) {
		t.Errorf("a reply of %d bytes has a buffer of %d, want at most 100", r.size(), cap(r.buf))
	}
}

func TestExhaustedBudgetRefusesOnlyLargeCommands(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, b *budget.Budget) {
		c := connect(t, server)
		c.expect(setLarge("x")+"; "+setLarge("y"), "+OK | +OK")
		c.expect("set x"+largeText[:50_000]+" 1; set y"+largeText[:50_000]+" 1", "+OK | +OK")
		synctest.Wait()
		release := exhaust(b)
		for _, refused := range []string{
			setLarge("b"), "get a", "mget a a", "getdel a", "getset a 1", "exists a x y",
			"append a 1", "setrange b 500000 1", "copy a b", "rename a b", "expire a 9",
			`eval "return #redis.call('get', 'a')" 0`,
			`eval "return ('x'):rep(1e5)" 0`, `eval "` + strings.Repeat("x=1 ", 2000) + `" 0`, "keys *", "scan 0",
			"exists" + series(" k%d", 2000),
		} {
			c.expect("set c 1; "+refused+"; get c", "+OK | "+overloadedReply+" | $1 | 1")
		}
		c.expect("multi; del a; "+setLarge("b")+"; exec",
			"+OK | +QUEUED | "+overloadedReply+" | -"+string(errAborted))
		c.expect("multi; get a; del a; exec", "+OK | +QUEUED | +QUEUED | "+overloadedReply)
		c.expect("watch a x y; multi; exec", "+OK | +OK | "+overloadedReply)
		c.expect("del x y", ":2") // deletes always work
		release()
		c.expect("strlen a; exists b", ":500000 | :0")
	})
}

// series concatenates format for the numbers from 0 to n-1.
func series(format string, n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func TestScriptsShareTheBudget(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, b *budget.Budget) {
		const large = `eval "redis.call('incr', 'n') return #('x'):rep(1e6)" 0`
		c := connect(t, server)
		c.expect(large, ":1000000")
		synctest.Wait()
		defer exhaust(b)()
		c.refused(large, "ERR node overloaded")
		c.expect(`eval "return redis.call('incr', 'n')" 0`, ":2")
	})
}

// The library's default memory has a budget of 32 MiB.
func TestLargestValueFitsDefaultBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
		defer engine.Close()
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer values.Close()
		c := connect(t, start(t, "", func(o *Options) {
			o.Buffers = budget.New(32 << 20)
			o.Values = values
		}))
		bulk := fmt.Sprintf("$%d\r\n%s\r\n", 16<<20, strings.Repeat("x", 16<<20))
		for _, step := range [][2]string{{"*3\r\n$3\r\nSET\r\n$1\r\na\r\n" + bulk, "+OK\r\n"}, {"get a\r\n", bulk}} {
			c.write(step[0])
			got := make([]byte, len(step[1]))
			if _, err := io.ReadFull(c.replies, got); err != nil || string(got) != step[1] {
				t.Fatalf("%.20q = %.60q, %v, want %.20q", step[0], got, err, step[1])
			}
		}
	})
}

func (c *testClient) write(input string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, input); err != nil {
		c.t.Fatal(err)
	}
}

func TestMGetLargerThanTheBudgetIsRefused(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, _ *budget.Budget) {
		connect(t, server).expect("mget"+strings.Repeat(" a", 10)+"; ping", overloadedReply+" | +PONG")
	})
}

func TestConnectionRetainsNoLargeInput(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, _ *budget.Budget) {
		c, long := connect(t, server), largeText[:20_000]
		c.refused("client setname "+long, string(errLongName))
		c.refused("client setinfo lib-name "+long, string(errLongName))
		c.write("client setinfo " + long + " x\r\n")
		if got, err := c.replies.ReadString('\n'); err != nil || len(got) > len(long)/2 {
			t.Errorf("an error reply has %d bytes, %v, want it truncated", len(got), err)
		}
	})
}

func TestCommandsWaitForMemory(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, b *budget.Budget) {
		c := connect(t, server)
		for _, step := range [][2]string{{setLarge("b"), "+OK"}, {"get b", largeBulk}, {"getdel b", largeBulk}} {
			synctest.Wait()
			time.AfterFunc(budget.MaxWait/2, exhaust(b))
			c.expect(step[0], step[1])
		}
	})
}

func TestStalledClientsHoldReservedMemory(t *testing.T) {
	for name, input := range map[string]string{
		"unread reply":       "mget a a a\r\n",
		"incomplete command": setLarge("b"),
		"open transaction":   "multi; " + setLarge("b") + "; ",
		"watched keys":       strings.Repeat("watch "+largeText[:50_000]+"; ", 10),
	} {
		withBudget(t, func(t *testing.T, server *netsim.Listener, b *budget.Budget) {
			if _, err := io.WriteString(connect(t, server).net, strings.ReplaceAll(input, "; ", "\r\n")); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if used, _ := b.Stats(); used < int64(len(largeText)) {
				t.Errorf("%s: %d bytes are reserved, want at least %d", name, used, len(largeText))
			}
		})
	}
}

func TestMessageIsChargedOnceForAllSubscribers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		buffers, hub := budget.New(4<<20), new(pubsub.Hub)
		server := start(t, "", func(o *Options) { o.Buffers, o.Hub = buffers, hub })
		subscribers := make([]*testClient, 60)
		for i := range subscribers {
			subscribers[i] = connect(t, server)
			subscribers[i].expect("subscribe x", frame("*", "subscribe x :1"))
		}
		hub.Publish("t", pubsub.Message{Channel: "x", Payload: []byte(largeText)})
		for _, c := range subscribers {
			synctest.Wait()
			if used, _ := buffers.Stats(); used != int64(len(largeText)) {
				t.Fatalf("%d bytes are reserved for an unread message, want %d", used, len(largeText))
			}
			c.expect("", frame("*", "message x "+largeText))
		}
		synctest.Wait()
		if used, _ := buffers.Stats(); used != 0 {
			t.Errorf("%d bytes are still reserved, want 0", used)
		}
	})
}

func TestIdleConnectionKeepsNoLargeBuffers(t *testing.T) {
	st := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { st.Close() })
	server := newBareServer(t, st)
	for size := 1000; size < 200_000; size += size / 4 {
		input := encode("echo " + largeText[:size])
		c := newConnection(server, &scriptedConn{input: input, packet: len(input)})
		c.serve()
		if got := cap(c.reader.buf) + cap(c.out.buf) + cap(c.out.spare); got > 3*budget.Tiny {
			t.Errorf("buffers after an ECHO of %d bytes = %d bytes, want at most %d", size, got, 3*budget.Tiny)
		}
	}
}

func TestSmallBuffersAreBounded(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, b *budget.Budget) {
		c, text := connect(t, server), largeText[:10_000]
		c.expect("set b "+text+"; set c 1", "+OK | +OK")
		for range b.Limit() * 2 / 3 / budget.Small {
			connect(t, server).write("*2\r\n$4\r\nECHO\r\n$64000\r\n" + largeText[:20_000])
		}
		synctest.Wait()
		c.expect("get c; get b; get c", "$1 | 1 | "+overloadedReply+" | $1 | 1")
		time.Sleep(stallTimeout)
		connect(t, server).expect("get b", "$10000 | "+text)
	})
}

func TestScriptIsChargedForNestedValues(t *testing.T) {
	withBudget(t, func(t *testing.T, server *netsim.Listener, _ *budget.Budget) {
		c := connect(t, server)
		const text = "local s,t=('x'):rep(5e5),{} for i=1,10 do t[i]=redis.error_reply(s) end"
		c.refused(`eval "`+text+`" 0`, "ERR node overloaded")
	})
}

func TestLargeValueIsReservedBeforeItIsRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		st := memory.New(memory.Options{})
		engine := record.New(record.Options{Store: st, Publisher: fake.Publisher{}, Writer: 1, MaxBytes: 2 << 20})
		defer engine.Close()
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		defer values.Close()
		c := connect(t, start(t, "", func(o *Options) { o.Values = values }))
		c.expect(setLarge("a")+"; "+setLarge("b"), "+OK | +OK")
		err = values.Do(t.Context(), func(u *keyspace.Txn) error {
			_, err := u.Get(0, []byte("a"))
			c.expect("persist b; persist c", overloadedReply+" | :0")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		c.expect("persist b", ":0")
	})
}
