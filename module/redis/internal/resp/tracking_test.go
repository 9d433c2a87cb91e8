package resp

import (
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/store"
)

// read returns the next RESP3 value as its words, and whether it is a push. A null is "_".
func (c *testClient) read() (words []string, push bool) {
	c.t.Helper()
	line, err := c.replies.ReadString('\n')
	if err != nil {
		c.t.Fatal(err)
	}
	n, _ := strconv.Atoi(strings.TrimSpace(line[1:]))
	switch line[0] {
	case '$':
		text := make([]byte, n+2)
		if _, err := io.ReadFull(c.replies, text); err != nil {
			c.t.Fatal(err)
		}
		return []string{string(text[:n])}, false
	case '*', '>':
		for range n {
			more, _ := c.read()
			words = append(words, more...)
		}
		return words, line[0] == '>'
	}
	return []string{strings.TrimSpace(line)}, false
}

// cachingClient is a RESP3 client with a client-side cache.
type cachingClient struct {
	*testClient
	cache   map[string]string
	flushes int
}

// do sends a command, applies the invalidations that precede its reply, and returns the reply.
func (c *cachingClient) do(format string, args ...any) string {
	c.t.Helper()
	_ = c.net.SetDeadline(time.Now().Add(time.Minute))
	if _, err := fmt.Fprintf(c.net, format+"\r\n", args...); err != nil {
		c.t.Fatal(err)
	}
	for {
		words, push := c.read()
		if !push {
			return strings.Join(words, " ")
		}
		for _, key := range words[1:] {
			if delete(c.cache, key); key == "_" {
				clear(c.cache)
				c.flushes++
			}
		}
	}
}

func newCachingClient(c *testClient) *cachingClient {
	return &cachingClient{testClient: c.hello3(), cache: map[string]string{}}
}

func TestTrackingNeverLeavesAStaleEntry(t *testing.T) {
	keys := []string{"a:1", "a:2", "a:3", "b:1", "plain", "a b:1"}
	changes := []string{
		"set %q v", "set %q w px 250", "append %q x", "del %q", "pexpire %q 150", "rename %q a:1", "persist %q",
		"getdel %q", `eval "redis.call('del',KEYS[1])" 1 %q`,
	}
	for i, mode := range []string{"", "optin", "optout"} {
		synctest.Test(t, func(t *testing.T) {
			random, nodes := rand.New(rand.NewPCG(uint64(i), 1)), startNodes(t, 0)
			c := newCachingClient(connect(t, nodes[0].listener))
			writers := []*cachingClient{
				newCachingClient(connect(t, nodes[0].listener)), newCachingClient(connect(t, nodes[1].listener)),
			}
			c.expect("client tracking on "+mode, "+OK")
			hits := 0
			for step := range 150 {
				key, writer := keys[random.IntN(len(keys))], writers[random.IntN(2)]
				switch n := random.IntN(40); {
				case n == 0:
					writer.do("flushdb")
				case n < 6:
					time.Sleep(100 * time.Millisecond)
				case n < 22:
					writer.do(changes[random.IntN(len(changes))], key)
				default:
					if mode == "optin" {
						c.do("client caching yes")
					}
					c.cache[key] = c.do("get %q", key)
				}
				synctest.Wait()
				c.do("ping")
				for key, got := range c.cache {
					if want := writer.do("get %q", key); got != want {
						t.Fatalf("%q, step %d: the cache has %s = %s, want %s", mode, step, key, got, want)
					}
					hits++
				}
			}
			if hits < 150 {
				t.Errorf("%q: entries survived for %d steps in total, want at least 150", mode, hits)
			}
		})
	}
}

func invalidation(key string) string { return ">2 | $10 | invalidate | " + frame("*", key) }

func TestTrackingOptions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		c, other := connect(t, nodes[0].listener).hello3(), connect(t, nodes[1].listener)
		c.expect("client tracking on optin; get a; client caching yes; multi; get b; exec; client caching yes; "+
			"get c; get d", "+OK | _ | +OK | +OK | +QUEUED | *1 | _ | +OK | _ | _")
		other.expect("mset a 1 b 1 c 1 d 1; auth other; set b 2", "+OK | +OK | +OK")
		c.expect("ping", invalidation("b")+" | "+invalidation("c")+" | +PONG")

		c.expect("client tracking off; client tracking on optout; client caching no; get a; get b",
			"+OK | +OK | +OK | $1 | 1 | $1 | 1")
		other.expect("flushall; reset; mset a 3", "+OK | +RESET | +OK")
		c.expect("ping", "+PONG")
		other.expect("set b 3", "+OK")
		c.expect("client tracking off", invalidation("b")+" | +OK")
	})
}

func TestTrackingAndEventsCoverPagedCollections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		c, writer := connect(t, nodes[0].listener).hello3(), connect(t, nodes[1].listener)
		writer.expect("config set notify-keyspace-events Egx; hset h f 0 "+growth.Repeat("field# 012345678", " ", 1999),
			"+OK | :2000")
		c.expect("client tracking on; hexists h f", "+OK | :1")
		writer.expect("hset h f 1", ":0")
		c.expect("", invalidation("h"))

		subscriber := connect(t, nodes[0].listener)
		subscriber.expect("psubscribe *", frame("*", "psubscribe * :1"))
		writer.expect("pexpire h 100", ":1")
		time.Sleep(time.Second)
		subscriber.expectEvents("expired h")
	})
}

func TestTrackingInvalidatesWhatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nearCache, reads = 1 << 20, 600
		c := newCachingClient(connect(t, startNodes(t, nearCache)[0].listener))
		c.do("client tracking on")
		for i := range reads {
			c.cache[strconv.Itoa(i)] = c.do("get %d", i)
		}
		if c.do("ping"); len(c.cache) < reads/4 || len(c.cache) > reads/2 || c.flushes > 0 {
			t.Errorf("%d of %d keys are cached after %d flushes, want what fits", len(c.cache), reads, c.flushes)
		}
		for key := range c.cache {
			c.do("set %s v", key)
		}
		if c.do("ping"); len(c.cache) > 0 {
			t.Errorf("%d changed keys are cached, want none", len(c.cache))
		}
	})
}

// A write whose outcome is unknown may have been applied.
func TestTrackingReportsAFailedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := startNodes(t, 0)[0]
		c := newCachingClient(connect(t, node.listener))
		c.do("client tracking on")
		c.cache["a"] = c.do("get a")
		node.store.Inject(fake.Put, fake.Fail(store.ErrAmbiguous))
		if got := c.do("set a 1"); got[0] != '-' {
			t.Fatalf("SET = %s, want an error", got)
		}
		if c.do("ping"); len(c.cache) > 0 {
			t.Error("the key is still cached")
		}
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
