package resp

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
)

// abortedScripts exceed a limit, and map to the error that they cause. The time limit is tested in package script,
// because a busy loop stops the clock of a synctest bubble.
var abortedScripts = map[string]string{
	"local s=('x'):rep(1e9)":                      "script needs too much memory; write not applied",
	"pcall(string.rep,'x',1e9)":                   "script needs too much memory; write not applied",
	"local function f() f() end f()":              "script overflowed its stack; write not applied",
	"unpack({},1,2e4)":                            "script overflowed its stack; write not applied",
	"local t={} t[1]=t if t then return t end":    "reached lua stack limit",
	"for i=1,2e4 do redis.call('get',i..key) end": "script needs too much memory; write not applied",
}

func TestAbortedScriptChangesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("set a 100", "+OK")
		for body, want := range abortedScripts {
			eval := `eval "local key=('k'):rep(1e5) redis.call('decrby','a',100) ` + body +
				` redis.call('incrby','b',100)" 0`
			c.expect("del n; "+eval, ":0 | -ERR "+want)
			c.expect("multi; incr n; "+eval+"; exec", "+OK | +QUEUED | +QUEUED | -ERR "+want)
			// The other commands of a pipeline may belong to unrelated requests.
			c.expect("incr n; incr n; "+eval+"; incr n", ":1 | :2 | -ERR "+want+" | :3")
			c.expect("mget a b; del n", "*2 | $3 | 100 | $-1 | :1")
		}
	})
}

func TestFailedScriptKeepsEarlierWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		for i, failure := range []string{"error('x')", "redis.call('nosuch')", "local t t.x=1", "return {err='MY x'}"} {
			c.refused(`eval "redis.call('incr','a') `+failure+`" 0`, "")
			c.expect("get a", fmt.Sprint("$1 | ", i+1))
		}
	})
}

func TestLongScriptCompletes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect(`eval "redis.call('decrby','a',100) for i=1,2e6 do end redis.call('incrby','b',100)" 0; mget a b`,
			"$-1 | *2 | $4 | -100 | $3 | 100")
	})
}

func TestCompiledScriptsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		functions := func(n int) string { return "local t={" + strings.Repeat("function()end,", n) + "} return " }
		c.refused(`eval_ro "`+functions(1001)+`" 0`, "more than 1000 functions")
		for i := range 4 {
			c.expect(fmt.Sprintf(`eval_ro "%s%d" 0`, functions(1000), i), fmt.Sprint(":", i))
		}
		// EVAL_RO does not store its script, so EVALSHA finds it only in the cache.
		c.expect("evalsha "+hashOf([]byte(functions(1000)+"3"))+" 0", ":3")
		c.refused("evalsha "+hashOf([]byte(functions(1000)+"0"))+" 0", "NOSCRIPT")
	})
}

func TestRedisLibrary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		for _, step := range [][2]string{
			{"redis.set_repl(redis.REPL_ALL) return 1", ":1"},
			{"local n=redis.REDIS_VERSION_NUM " +
				"return string.format('%d.%d.%d',n/65536,n/256%256,n%256)==redis.REDIS_VERSION", ":1"},
			{"return redis.call('echo',0.1)", "$19 | 0.10000000000000001"},
			{"redis.call('set','k',1) return {{double=1.5}}", "-ERR scripts cannot return the types of RESP3"},
			{"return {redis.call('get','k'),true}", "*2 | $-1 | :1"},
			{"local t={} t[1]=t return t", "-ERR reached lua stack limit"},
		} {
			c.expect(`eval "`+step[0]+`" 0`, step[1])
		}
	})
}
