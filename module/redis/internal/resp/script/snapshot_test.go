package script

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"
)

// reachable returns a Lua expression for each table, function and userdata that a script can reach, and for a value of
// each basic type.
func reachable(t *testing.T) (all, functions []string) {
	t.Helper()
	s := newPool().newState("")
	seen := map[lua.LValue]bool{}
	var visit func(path string, value lua.LValue)
	visit = func(path string, value lua.LValue) {
		if seen[value] || path == "host" {
			return
		}
		seen[value], all = true, append(all, path)
		if value.Type() == lua.LTFunction {
			functions = append(functions, path)
		}
		visit("getmetatable("+path+")", s.GetMetatable(value))
		if table, ok := value.(*lua.LTable); ok {
			table.ForEach(func(key, value lua.LValue) { visit(fmt.Sprintf("rawget(%s,%q)", path, key), value) })
		}
	}
	visit("nil", lua.LNil)
	visit("true", lua.LTrue)
	visit("_G", s.Env)
	for _, name := range slices.Sorted(maps.Keys(layoutOf(s.G.Global).strdict)) {
		if name != "host" {
			visit(fmt.Sprintf("_G[%q]", name), s.GetGlobal(name))
		}
	}
	if len(functions) < 70 {
		t.Fatalf("found %d functions, want at least 70", len(functions))
	}
	return all, functions
}

// describe is a script that prints everything reachable from its table of values. It is independent of snapshot.
const describe = `
local lines = {}
for i = 1, n do
	local value = values[i]
	lines[#lines+1] = i..' has metatable '..tostring(getmetatable(value))
	if type(value) == 'table' then
		for k, v in next, value do
			if k ~= 'KEYS' then lines[#lines+1] = i..' has '..tostring(k)..'='..tostring(v) end
		end
	end
end
return table.concat(lines, '\n')`

// Every reachable value is assigned to, and passed to every reachable function, both directly and through __newindex.
// Functions have no fields and share one metatable, so one of them stands for all as a value.
func TestScriptsCannotModifyAnyReachableValue(t *testing.T) {
	all, functions := reachable(t)
	values := fmt.Sprintf("local n, values = %d, {%s}\n", len(all), strings.Join(all, ","))
	script := values + "local function describe() " + describe + " end local before = describe() " +
		"local functions = {" + strings.Join(functions, ",") + `,
			function(t, k, v) t[k] = v end, function(t, k, v) t[k], t.y = v, v end, function(t) function t.f() end end}
		for i = 1, n do
			local value = values[i]
			for _, f in ipairs((type(value) ~= 'function' or value == functions[1]) and functions or {}) do
				for _, target in pairs{value, setmetatable({}, {__index = value, __newindex = value})} do
					pcall(f, target, {}) pcall(f, target, 1, 1) pcall(f, target, 'rep', nil)
				end
			end
		end
		return before == describe() and 'unchanged' or describe()`
	if got, err := run(t, newPool(), script); err != nil || got != "unchanged" {
		t.Errorf("got %s, %v; want unchanged", got, err)
	}
}

// Even a library function that ignores the read-only check cannot affect the next script.
func TestModifiedInterpreterIsNotReused(t *testing.T) {
	all, _ := reachable(t)
	p := newPool()
	bypass := func(l *lua.LState) int {
		if table, ok := l.Get(1).(*lua.LTable); ok && l.GetTop() > 1 {
			table.RawSet(l.Get(2), lua.LString("leak"))
		} else {
			l.SetMetatable(l.Get(1), l.SetFuncs(NewTable(0), map[string]lua.LGFunction{"leak": constructed}))
		}
		return 0
	}
	for _, value := range all {
		for _, key := range []string{"", ",1", ",'rep'", ",true"} {
			if _, err := runWith(t.Context(), p, "host("+value+key+")", bypass); err != nil {
				t.Fatal(err)
			}
			check := "local v=" + value + " return rawget(getmetatable(v) or {},'leak') or " +
				"type(v)=='table' and rawget(v" + key + ",0)=='leak'"
			if got, err := run(t, p, check); err != nil || got != "false" {
				t.Errorf("after host(%s%s): got %s, %v; want false", value, key, got, err)
			}
		}
	}
}

func TestUnchangedInterpreterMatchesSnapshot(t *testing.T) {
	if s := newPool().newState(""); !s.reset(nil) {
		t.Error("reset() = false, want true")
	}
}

func TestRandomSeedDoesNotSurvive(t *testing.T) {
	p := newPool()
	const text = "local n=math.random() math.randomseed(1) return n"
	seen := map[string]bool{}
	for range 5 {
		got, err := run(t, p, text)
		if err != nil || seen[got] {
			t.Fatalf("got %s, %v; want a new number", got, err)
		}
		seen[got] = true
	}
}
