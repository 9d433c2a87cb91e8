package resp

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/fake"
	"klatch/store"
	"klatch/store/memory"
)

// keyStates lists commands that put the key k into each state that a write command can depend on.
var keyStates = []string{
	"ping", "set k 1; del k", "set k 1", "set k text", "set k 1 ex 1000", "set k 1 ex 10", "hset k f 1",
	"hset k f text g 1",
	"set k 1; set other 1",
}

// These states stand for a FLUSHDB by the node with the stale entries, and by another one. Neither invalidates the
// keys. A real node cannot write after missing a flush, because that waits for its confirmation; see
// TestWriteAfterFlushSurvivesLostInvalidations in package redis.
const ownFlush, missedFlush = "own flush", "missed flush"

const existsScript = "return redis.call('exists',KEYS[1])"

// writeCommands holds examples of every write command that is not in sequenceWrites, keyed by name.
var writeCommands = map[string][]string{
	"set": {"set k 1", "set k 2 nx", "set k 2 xx", "set k 2 nx px 5000", "set k 2 get", "set k 2 keepttl",
		"set k 2 pxat 1"},
	"setex": {"setex k 1000 1"}, "psetex": {"psetex k 1000000 1"}, "setnx": {"setnx k 2"}, "getset": {"getset k 1"},
	"getdel": {"getdel k"}, "getex": {"getex k persist", "getex k ex 1001"}, "mset": {"mset k 1 other 1"},
	"msetnx": {"msetnx new 2 k 2"}, "append": {"append k x"}, "setrange": {"setrange k 0 x", `setrange k 0 ""`},
	"incr": {"incr k"}, "decr": {"decr k"}, "incrby": {"incrby k 0"}, "decrby": {"decrby k 2"},
	"incrbyfloat": {"incrbyfloat k 0.5"},
	"hset":        {"hset k f 1"}, "hmset": {"hmset k f 1"}, "hsetnx": {"hsetnx k f 2"}, "hdel": {"hdel k g"},
	"hincrby": {"hincrby k f 1"}, "hincrbyfloat": {"hincrbyfloat k f 1"},
	"del":    {"del k", "del other k", "set new 1; del k", "multi; del k; exec", "multi; set new 1; del k; exec"},
	"unlink": {"unlink k"}, "persist": {"persist k"},
	"expire":  {"expire k 1001", "expire k 100 nx", "expire k 100 gt", "expire k 0"},
	"pexpire": {"pexpire k 1001000"}, "expireat": {"expireat k 2000000000"}, "pexpireat": {"pexpireat k 1"},
	"rename": {"rename k new", "rename k k"}, "renamenx": {"renamenx k other"}, "copy": {"copy k other"},
	"move":    {"move k 1"},
	"eval":    {`eval "if redis.call('get',KEYS[1]) == '1' then return redis.call('del',KEYS[1]) end return 0" 1 k`},
	"evalsha": {`script load "` + existsScript + `"; evalsha ` + hashOf([]byte(existsScript)) + " 1 k"},
	"script":  {"script flush"},
}

// sequenceWrites holds, for each type of sequence, states of the key k and examples of the type's write commands.
var sequenceWrites = []struct{ states, examples []string }{
	{[]string{"sadd k a", "sadd k b; sadd other a b"}, []string{
		"sadd k a", "srem k a", "spop k", "smove k other a", "sunionstore new k other", "sinterstore new k other",
		"sdiffstore new other k",
	}},
	{[]string{"zadd k 1 a", "zadd k 2 a 3 b; zadd other 1 a"}, []string{
		"zadd k 1 a", "zadd k gt 2 a", "zincrby k 0 a", "zrem k b", "zremrangebyrank k 1 1", "zremrangebyscore k 2 2",
		"zpopmin k", "zpopmax k", "zinterstore other 1 k", "zinterstore k 2 k other",
	}},
	{[]string{"rpush k a", "rpush k b c; rpush other a"}, []string{
		"lpush k a", "rpush k a", "lpushx k a", "rpushx k a", "lpop k", "rpop k 2", "lset k 1 a",
		"lrem k 0 b", "ltrim k 0 0",
	}},
}

// readSequences reads the keys that sequenceWrites use, whatever their type.
const readSequences = "smembers k; smembers other; smembers new; zrange k 0 -1 withscores; " +
	"lrange k 0 -1; lrange other 0 -1; lrange new 0 -1"

// pipeline sends commands in one batch and returns all their replies.
func (c *testClient) pipeline(commands string) string {
	c.t.Helper()
	const end = "$3\r\nend\r\n"
	if _, err := io.WriteString(c.net, strings.ReplaceAll(commands, "; ", "\r\n")+"\r\necho end\r\n"); err != nil {
		c.t.Fatal(err)
	}
	replies := ""
	for !strings.HasSuffix(replies, end) {
		line, err := c.replies.ReadString('\n')
		if err != nil {
			c.t.Fatal(err)
		}
		replies += line
	}
	return strings.TrimSuffix(replies, end)
}

var keyNames = regexp.MustCompile(`\b(k|other|new)\b`)

// outcomes runs each example on a node that has cached the state cached (nothing, if empty) and missed the invalidation
// for the state current. It returns each example's replies and the resulting store contents.
func outcomes(
	t *testing.T, cached, current string, examples []string, wrap func(store.Store) store.Store,
) (all []string) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		t.Cleanup(func() { backing.Close() })
		node := func(writer uint64) *testClient { return connect(t, startOn(t, wrap(backing), writer, "")) }
		writer, client, reader := node(1), node(2), node(3)
		send := func(c *testClient, i int, commands string) string { // each example has its own keys
			return c.pipeline(keyNames.ReplaceAllString(commands, fmt.Sprint("${1}", i)))
		}
		for i := range examples {
			if cached != "" {
				send(writer, i, cached)
				send(client, i, "mget k other new")
			}
		}
		time.Sleep(time.Second)
		switch current {
		case ownFlush:
			client.pipeline("flushdb")
		case missedFlush:
			writer.pipeline("flushdb")
		default:
			for i := range examples {
				send(writer, i, "del k other; "+current)
			}
		}
		time.Sleep(time.Second)
		for i, example := range examples {
			all = append(all, send(client, i, example)+
				send(reader, i, "get k; hgetall k; ttl k; get other; get new; "+readSequences))
		}
	})
	return all
}

func wantNoEffectOfCache(
	t *testing.T, cachedStates []string, current string, examples []string, wrap func(store.Store) store.Store,
) {
	t.Helper()
	want := outcomes(t, "", current, examples, wrap)
	for _, cached := range cachedStates {
		for i, got := range outcomes(t, cached, current, examples, wrap) {
			if got != want[i] {
				t.Errorf("%s, with %q cached and %q in the store: got %q, want %q", examples[i], cached, current, got,
					want[i])
			}
		}
	}
}

func asIs(s store.Store) store.Store { return s }

func TestWriteCommandsDoNotDependOnStaleEntries(t *testing.T) {
	testkit.Integration(t)
	var examples []string
	covered := map[string]bool{}
	for _, w := range sequenceWrites {
		states := append([]string{"ping"}, w.states...)
		for _, current := range states {
			wantNoEffectOfCache(t, states, current, w.examples, asIs)
		}
		for _, example := range w.examples {
			covered[strings.Fields(example)[0]] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		if commands[name].has(writes) && writeCommands[name] == nil && !covered[name] {
			t.Errorf("writeCommands has no example for %s", name)
		}
		examples = append(examples, writeCommands[name]...)
	}
	for _, current := range append(slices.Clone(keyStates), ownFlush) {
		wantNoEffectOfCache(t, keyStates, current, examples, asIs)
	}
}

// If the store cannot list its records, FLUSHDB leaves them unchanged.
func TestWriteWithoutEffectNoticesAFlush(t *testing.T) {
	examples := []string{"setnx k 2", "hset k f 1", "persist k", "msetnx new 1 k 1"}
	wantNoEffectOfCache(t, []string{"set k 1"}, missedFlush, examples,
		func(s store.Store) store.Store { return struct{ store.Store }{s} })
}

func TestExecValidatesWatchedKeysWithoutAWrite(t *testing.T) {
	got := outcomes(t, "set k 1", "set k 2", []string{"watch k; multi; del new; exec"}, asIs)
	if !strings.Contains(got[0], "*-1\r\n") {
		t.Errorf("got %q, want an aborted transaction", got[0])
	}
}

func TestOnlyWritesWithoutEffectReadTheStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backing := memory.New(memory.Options{})
		t.Cleanup(func() { backing.Close() })
		s := fake.NewStore(struct{ store.Store }{backing})
		c := connect(t, startOn(t, s, 1, ""))
		c.pipeline("set k 1; get none; set other 1; set added 1 nx ex 1000")
		time.Sleep(time.Minute / 2)
		for commands, want := range map[string]int64{
			"get k; mget k none; exists none; multi; get k; get none; exec": 0,
			`eval_ro "return redis.call('get','k')" 1 k`:                    0,
			"incr other; get k; get none":                                   0,
			"del none":                                                      1,
			"del uncached":                                                  1,
			"setnx k 2":                                                     1,
			"get added; get added":                                          0,
			"get added; expire added 1000":                                  0,
			"expire added 1000 nx":                                          1,
		} {
			before := s.Calls(fake.Get)
			c.pipeline(commands)
			if got := s.Calls(fake.Get) - before; got != want {
				t.Errorf("%s: got %d store reads, want %d", commands, got, want)
			}
		}
	})
}

func TestWriteOnAnotherNodeKeepsExtendedDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		a, b := connect(t, startOn(t, s, 1, "")), connect(t, startOn(t, s, 2, ""))
		a.expect("hset k f 1; expire k 62", ":1 | :1")
		a.expect("expire k 62", ":1")
		time.Sleep(6 * time.Second)
		a.expect("expire k 62", ":1")
		time.Sleep(time.Second)
		b.expect("hset k g 1; pttl k", ":1 | :61000")
	})
}

func TestSlowExpireDoesNotUndoDeleteOfExpiredKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := memory.New(memory.Options{})
		defer s.Close()
		slow := fake.NewStore(s)
		a, b := connect(t, startOn(t, slow, 1, "")), connect(t, startOn(t, s, 2, ""))
		a.expect("set k 1 px 10", "+OK")
		slow.Inject(fake.Put|fake.Transact, fake.Delay(30*time.Millisecond))
		a.send([]string{"expire", "k", "100"})
		time.Sleep(20 * time.Millisecond)
		b.expect("del k", ":0")
		a.expect("exists k", ":0 | :0")
	})
}
