package script

import (
	"strings"
	"testing"
)

// The expected results are those of Redis 7.0. gopher-lua alone gives others.
func TestScriptsAvoidInterpreterBugs(t *testing.T) {
	p, fifty := newPool(), strings.Repeat("1,", 50)
	for _, c := range []struct{ text, want string }{
		{"local a,b=1,2 a,b=b,a return a..b", "21"},
		{"local t,u={},{} local old=t t.x,t=1,u return old.x", "1"},
		{"local x,t=1,{2} x=(t[1] or 3) and x return x", "1"},
		{"local function f() return 1 end local f=function() return f()+1 end return f()", "2"},
		{"local n=0 local function f() n=n+1 end pcall(error,'x') f() return n", "1"},
		{"local f xpcall(function() local x=5 f=function() return x end error() end,type) return f()", "5"},
		{"local f for i=1,2 do do local x=5 f=function() return x end break end end " +
			"local a,b,c,d,e=1,1,1,1,1 return f()", "5"},
		{"local s='' for i='1','3','2' do s=s..i end return s", "13"},
		{"do local a,b,c=1,1,1 end for k in next,{7} do return k end", "1"},
		{"local t={" + fifty + "unpack({2,3})} return #t..t[1]", "521"},
		{"local t={" + fifty + "x=type(1)} return #t..t[1]", "501"},
		{"return ('010'+0)..0010 ..math.floor('010')..-'010'", "101010-10"},
		{"return tostring(tonumber('0b1'))..tostring(pcall(math.abs,'0o7'))..tonumber('0x10',16)", "nilfalse16"},
		{"return table.concat({0.1+0.2,1/3,1e15,2^53,math.huge},' ')",
			"0.3 0.33333333333333 1e+15 9.007199254741e+15 inf"},
		{"return string.len(1/3)..string.format('%s|%5.1f|%3s',0.1+0.2,1/0,'ä')", "160.3|  inf| ä"},
		{"return 1%0.1 ..' '..math.floor(math.log10(1000))", "0 3"},
		{"return setmetatable({},{__concat=function(_,b) return b end})..'x'", "x"},
		{"return select(2,pcall(error,{err='MY x'}))..select(2,pcall(error,'y'))", "MY xy"},
		{"local t={1,2,3} t[3]=nil return table.remove(t)..select('#',('abc'):byte())", "21"},
		{"math.randomseed(1) return math.random(1000)", "42"},
		{`return cjson.encode({1,nil,3})..cjson.decode('"\255\t"')..cjson.decode('0x10')`, "[1,null,3]\xff\t16"},
		{"return cjson.encode(1/3)", "0.33333333333333"},
		{"return loadstring('return 1+...')(2)", "3"},
	} {
		if got, err := run(t, p, c.text); err != nil || got != c.want {
			t.Errorf("%s\ngot  %s, %v\nwant %s", c.text, got, err, c.want)
		}
	}
}
