//go:build !race

package resp

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"

	"klatch/module/redis/internal/resp/script"
)

var update = flag.Bool("update", false, "rewrite the cases of TestPeakMemory")

// largest replaces the samples whose arguments limit the size of their result.
var largest = []sample{
	"getrange str 0 -1", "substr str 0 -1", "setrange new 16000000 v", "set str v get", "getset str v", "getdel str",
	"mset [key:# v]", "msetnx [key:# v]",
	"getex str ex 9999", "expire str 9999", "pexpire str 9999000", "hscan hash 0 count 999999",
	"srandmember tags -15000", "sscan tags 0 count 999999", "spop tags 14000",
	"sinter tags tags", "zrange zset 0 -1 withscores", "zrevrange zset 0 -1",
	"zrangebyscore zset 0 inf", "zrevrangebyscore zset inf 0",
	"zscan zset 0 count 999999", "zremrangebyrank zset 1 -1",
	"zremrangebyscore zset 1 inf", "zpopmin zset 7000", "zpopmax zset 7000",
	"zinterstore new 2 zset zset", "lrange list 0 -1",
	"lpop list 14000", "rpop list 14000", "keys *",
	"scan 0 count 999999", "config get *", "info everything", "multi; [get str;] exec",
	`eval "return redis.call('hgetall',unpack(KEYS))" 1 hash`, `eval_ro "return redis.call('get',unpack(KEYS))" 1 str`,
}

// TestPeakMemoryCases generates the cases of TestPeakMemory, in test/e2e/redis, which cannot import this package: a
// line for each command and for each Lua function.
func TestPeakMemoryCases(t *testing.T) {
	const path = "testdata/largest.txt"
	requests := map[string]sample{}
	for _, s := range largest {
		requests[s.name()] = s
	}
	lines := luaFunctions(t)
	for _, text := range samples {
		name := sample(text).name()
		lines = append(lines, fmt.Sprintf("command %s %s\n", name, cmp.Or(requests[name], sample(text))))
	}
	slices.Sort(lines)
	want := strings.Join(lines, "")
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || string(got) != want {
		t.Errorf("%s is out of date (%v); run this test with -update", path, err)
	}
}

// luaFunctions returns a line for each function that a script can call, including those that implement operators.
func luaFunctions(t *testing.T) (lines []string) {
	var globals *lua.LTable
	pool := script.NewPool(func(l *lua.LState) {
		openRedis(l)
		globals = l.G.Global
	}, 0)
	empty, err := script.Compile("", "")
	if err == nil {
		_, err = pool.Run(t.Context(), "", empty, nil, nil, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range script.Pairs(globals) {
		switch value := value.(type) {
		case *lua.LFunction:
			lines = append(lines, fmt.Sprintf("lua %s _G[%q]\n", strings.ReplaceAll(name.String(), " ", "_"), name))
		case *lua.LTable:
			for field, member := range script.Pairs(value) {
				if member.Type() == lua.LTFunction {
					lines = append(lines, fmt.Sprintf("lua %s.%s %[1]s.%[2]s\n", name, field))
				}
			}
		}
	}
	return lines
}
