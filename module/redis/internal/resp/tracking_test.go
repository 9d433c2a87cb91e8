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

	"klatch/internal/record/quota"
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
	cache map[string]string
}

// do sends a command, and returns its reply.
func (c *cachingClient) do(format string, args ...any) string {
	c.t.Helper()
	c.send(fmt.Sprintf(format, args...))
	return c.reply()
}

func (c *cachingClient) send(commands string) {
	c.t.Helper()
	_ = c.net.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(c.net, commands+"\r\n"); err != nil {
		c.t.Fatal(err)
	}
}

// reply returns the next reply, and applies the invalidations that precede it.
func (c *cachingClient) reply() string {
	c.t.Helper()
	for {
		words, push := c.read()
		if !push {
			return strings.Join(words, " ")
		}
		for _, key := range words[1:] {
			delete(c.cache, key)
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
	for i, mode := range []string{"", "optin"} {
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

// A client may act on a reply before it has received the next one.
func TestTrackingClientReadsItsOwnWrites(t *testing.T) {
	commands := []string{"get k", "mget k", "set k v", "set other v", "get large", "getex large", "ping"}
	synctest.Test(t, func(t *testing.T) {
		random := rand.New(rand.NewPCG(1, 1))
		c := newCachingClient(connect(t, startNodes(t, 0)[0].listener))
		c.do("setrange large %d x", flushBytes)
		c.do("client tracking on")
		for range 100 {
			pipeline := make([]string, 5)
			for i := range pipeline {
				pipeline[i] = commands[random.IntN(len(commands))]
			}
			c.send(strings.Join(pipeline, "\r\n"))
			for i, command := range pipeline {
				reply := c.reply()
				if strings.HasSuffix(command, "get k") {
					c.cache["k"] = reply
				} else if command == "set k v" && len(c.cache) > 0 {
					t.Fatalf("%q: k is cached after reply %d, want it invalidated", pipeline, i)
				}
			}
		}
	})
}

func TestTrackingInvalidatesRightAfterACompoundCommand(t *testing.T) {
	for commands, replies := range map[string]string{
		"multi; get k; set k v; exec": "+OK | +QUEUED | +QUEUED | *2 | _ | +OK",
		"get k; flushdb":              "_ | +OK",
		`eval "redis.call('get','k') return redis.call('incr','k')" 0`: ":1",
	} {
		synctest.Test(t, func(t *testing.T) {
			c := connect(t, startNodes(t, 0)[0].listener).hello3()
			c.expect("client tracking on", "+OK")
			c.expect(commands+"; get other", replies+" | "+invalidation("k")+" | _")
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

		c.expect("client tracking on; get a; client tracking off; client tracking on; get b; get b",
			"+OK | $1 | 1 | +OK | +OK | $1 | 1 | $1 | 1")
		other.expect("flushall; reset; mset a 3", "+OK | +RESET | +OK")
		c.expect("ping", "+PONG")
		other.expect("set b 3", "+OK")
		c.expect("client tracking off", invalidation("b")+" | +OK")
		other.refused("client tracking on", "needs RESP3")
	})
}

func TestTrackingCoversPagedCollections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		c, writer := connect(t, nodes[0].listener).hello3(), connect(t, nodes[1].listener)
		writer.expect("hset h f 0 "+growth.Repeat("field# 012345678", " ", 1999), ":2000")
		c.expect("client tracking on; hexists h f", "+OK | :1")
		writer.expect("hset h f 1", ":0")
		c.expect("", invalidation("h"))
	})
}

func TestTrackingInvalidatesWhatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nearCache, reads = 1 << 20, 800
		c := newCachingClient(connect(t, startNodes(t, nearCache)[0].listener))
		c.do("client tracking on")
		for i := range reads {
			c.cache[strconv.Itoa(i)] = c.do("get %d", i)
		}
		c.do("ping")
		if len(c.cache) < reads/4 || len(c.cache) > reads/2 {
			t.Errorf("%d of %d keys are cached, want what fits", len(c.cache), reads)
		}
		for key := range c.cache {
			c.do("set %s v", key)
		}
		c.do("ping")
		if len(c.cache) > 0 {
			t.Errorf("%d changed keys are cached, want none", len(c.cache))
		}
	})
}

func TestTrackingReportsALateWrite(t *testing.T) {
	for reader := range 2 {
		synctest.Test(t, func(t *testing.T) {
			nodes := startNodes(t, 0)
			c := newCachingClient(connect(t, nodes[reader].listener))
			c.do("client tracking on")
			c.cache["a"] = c.do("get a")
			late := make(chan *fake.Op, 1)
			nodes[0].store.Inject(fake.Put, func(op *fake.Op) error {
				if len(late) == 0 {
					late <- op
				}
				return store.ErrAmbiguous
			})
			connect(t, nodes[0].listener).refused("set a 1", "outcome unknown")
			c.wantEmpty("a write with an unknown outcome")
			c.cache["a"] = c.do("get a")
			if err := (<-late).Apply(); err != nil {
				t.Fatal(err)
			}
			c.wantEmpty("that write has landed")
		})
	}
}

// wantEmpty requires that all entries are invalidated within a second.
func (c *cachingClient) wantEmpty(after string) {
	c.t.Helper()
	time.Sleep(time.Second)
	c.do("ping")
	if len(c.cache) > 0 {
		c.t.Errorf("the cache has %v after %s, want nothing", c.cache, after)
	}
}

func TestTrackingReportsEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := startNodes(t, 0)
		for _, evicting := range nodes {
			c := newCachingClient(connect(t, nodes[0].listener))
			c.expect("client tracking on; set a 1", "+OK | +OK")
			c.cache["a"] = c.do("get a")
			time.Sleep(time.Second)
			everything := quota.Reclaim{Tenant: "t", Policy: quota.AllKeysLRU}
			if _, err := evicting.values.Reclaim(t.Context(), evicting.store, everything); err != nil {
				t.Fatal(err)
			}
			c.wantEmpty("an eviction")
		}
	})
}
