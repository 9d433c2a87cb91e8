package redis

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/sys/budget"
	"klatch/internal/testkit/netsim"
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
		synctest.Wait()
		release := exhaust(b)
		for _, refused := range []string{
			setLarge("b"), "get a", "mget a a", "getdel a", "getset a 1", "exists a x y",
			`eval "return #redis.call('get', 'a')" 0`,
		} {
			c.expect("set c 1; "+refused+"; get c", "+OK | "+overloadedReply+" | $1 | 1")
		}
		c.expect("multi; del a; "+setLarge("b")+"; exec",
			"+OK | +QUEUED | "+overloadedReply+" | -"+string(errAborted))
		c.expect("multi; get a; del a; exec", "+OK | +QUEUED | +QUEUED | "+overloadedReply)
		c.expect("del x y", ":2") // deletes always work
		release()
		c.expect("strlen a; exists b", ":500000 | :0")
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
