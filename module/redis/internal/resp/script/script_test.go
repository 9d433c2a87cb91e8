package script

import (
	"context"
	"strings"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// newPool returns a pool without a time limit, so that results do not depend on the speed of the machine.
func newPool() *Pool {
	p := NewPool(func(l *lua.LState) {
		l.SetGlobal("host", l.NewFunction(func(l *lua.LState) int { return Host(l).(lua.LGFunction)(l) }))
	}, maxRunning*smallBytes)
	p.timeout = time.Hour
	return p
}

// upTo is a reservation that can grow to so many bytes.
type upTo int

func (most upTo) Grow(total int) bool { return total <= int(most) }

func run(t *testing.T, p *Pool, text string) (string, error) {
	t.Helper()
	return runWith(t.Context(), p, text, nil)
}

// runWith runs a script, which can call host by that name.
func runWith(ctx context.Context, p *Pool, text string, host lua.LGFunction) (string, error) {
	compiled, err := Compile("user_script", text)
	if err != nil {
		return "", err
	}
	result, err := p.Run(ctx, "", compiled, map[string]lua.LValue{"KEYS": NewTable(0)}, host, upTo(1<<30))
	if err != nil {
		return "", err
	}
	return result.String(), nil
}

func TestScriptsFollowLuaSemantics(t *testing.T) {
	p := newPool()
	for _, c := range []struct{ text, want string }{
		{"return 'a'..1 ..'b'..2.5", "a1b2.5"},
		{"local t={} t[1]=5 t.x='y' t['z']=t.x..t[1] return t.z", "y5"},
		{"local i,t=1,{} i,t[i]=i+1,20 return i..':'..t[1]", "2:20"},
		{"local t={1,2} t[1],t[2]=t[2],t[1] return t[1]..t[2]", "21"},
		{"local function f() return 'a','b' end local t={} t.x=f() return t.x..f()", "aa"},
		{"local t={[2]='b',[1]='a',x='c'} return t[1]..t[2]..t.x..#t", "abc2"},
		{"local t=setmetatable({},{__index=function(t,k) return k..'!' end}) return t.a", "a!"},
		{"return ('x'):rep(3)..string.upper('a')..('abc'):sub(2)..#'abc'", "xxxAbc3"},
		{"return string.format('%5.1f|%d|%s|%%|%x|%03d|%g|%-3s|', 1.25, 3.9, 'a', 255, 7, 0.1, 'z')",
			"  1.2|3|a|%|ff|007|0.1|z  |"},
		{"local o={n=1} function o:f(x) return self.n..x end function o.g() return 'g' end return o:f(2)..o.g()",
			"12g"},
		{"return table.concat({1,2,'x'}, ', ')..table.concat({},'x')", "1, 2, x"},
		{"local a,b,c=string.find('key: value','(%w+):%s*(%w+)') return a..b..c", "110key"},
		{"return string.match('a=1, b=2','b=(%d+)')..(string.match('x','y') or 'nil')", "2nil"},
		{"return (string.gsub('hello world','o','0'))..(string.gsub('abc','%w','%0%0',2))", "hell0 w0rldaabbc"},
		{"return (string.gsub('$a $b','%$(%w+)',{a='1'}))..(string.gsub('ab','.',function(c) return c:upper() end))",
			"1 $bAB"},
		{"local s='' for k,v in string.gmatch('a=1,b=2','(%w)=(%w)') do s=s..v..k end return s", "1a2b"},
		{"return string.match('äx','(.-)x')..string.match('  trim ','^%s*(.-)%s*$')", "ätrim"},
		{"return string.find('a.b','.',1,true)..string.match('[x]','%[([^%]]*)%]')", "2x"},
		{"return cjson.encode({1,'a/b',true,{x=cjson.null}})..cjson.decode('{\"a\":[1,{\"b\":2}]}').a[2].b",
			`[1,"a\/b",true,{"x":null}]2`},
		{"return bit.band(-1,255)..bit.tohex(-1,-4)..bit.tohex(255).." +
			"bit.rol(1,33)..bit.arshift(-4,1)..bit.tobit(2^32+1)",
			"255FFFF000000ff2-21"},
		{"return ('abc'):sub('2')..('x'):rep('2')..select('2',7,'8')..select('#',unpack({1,2,3},'2'))", "bcxx82"},
		{"math.randomseed('7') local a=math.random(1e9) math.randomseed(7) " +
			"return tostring(a==math.random('1000000000'))",
			"true"},
		{"return tostring(_G.KEYS==KEYS)..select('#',unpack({},1,7999))", "true7999"},
		{"return tostring(pcall(error,'x'))..select('#',unpack({1,2,3}))", "false3"},
		{"return ('f(a(b)c)d'):match('%b()')..('THE (quick) fox'):gsub('%f[%a]%a','x')", "(a(b)c)xHE (xuick) xox"},
		{`return select(2,("say 'a' x"):match("(['\"])(.-)%1"))..('abc'):gsub('()b','%1')`, "aa2c"},
		{`return ('a\200ä'):upper()..('abc'):sub(-2)..('abc'):sub(0,-9)..('abc'):sub(3,9)`, "A\xc8äbcc"},
		{`return string.format('%q','a"\0')..cjson.encode('\1\n\127')`, `"a\"\000""\u0001\n\u007f"`},
		{"local t={3,1,2,4} t[4]=nil table.sort(t) local a=table.concat(t) " +
			"table.sort(t,function(a,b) return a>b end) return a..table.concat(t)", "123321"},
		{"local a={} local b=setmetatable({y=1},{__newindex=a}) b.x,b.y=2,3 return a.x..b.y", "23"},
		{"local n setmetatable({},{__newindex=function(t,k,v) n=k..v end}).x=1 return n", "x1"},
		{"local function f(n) return n==0 and 0 or 1+f(n-1) end return f(900)", "900"},
		{"return struct.pack('>hi3<Hs!4bi',-2,1,258,'a',7,'010')",
			"\xff\xfe\x00\x00\x01\x02\x01a\x00\x07\x00\x00\n\x00\x00\x00"},
		{"return table.concat({struct.unpack('dLc0',struct.pack('dLc0',1.5,3,'abc'))},' ')", "1.5 abc 20"},
		{"return struct.size('!bdh')..struct.unpack('>i2','x\\255\\254',2)", "18-2"},
	} {
		if got, err := run(t, p, c.text); err != nil || got != c.want {
			t.Errorf("%s\ngot  %s, %v\nwant %s", c.text, got, err, c.want)
		}
	}
}

// A script must not affect later scripts.
func TestScriptsCannotModifySharedState(t *testing.T) {
	p := newPool()
	for text, want := range map[string]string{
		"setmetatable({},{__newindex=string}).rep=1": "readonly table",

		"x=1":                           "create global variable 'x'",
		"return x":                      "nonexistent global variable 'x'",
		"string=nil":                    "create global variable",
		"string.rep=nil":                "readonly table",
		"rawset(string,'rep',nil)":      "readonly table",
		"table.insert(cjson,1)":         "readonly table",
		"getmetatable('').__index=nil":  "readonly table",
		"setmetatable(string,{})":       "readonly table",
		"function string.rep() end":     "readonly table",
		"loadstring('x=1')()":           "create global variable 'x'",
		"os.exit()":                     "nonexistent global variable 'os'",
		"_G.string=nil":                 "readonly table",
		"rawset(_G,'x',1)":              "readonly table",
		"setmetatable(_G,{})":           "readonly table",
		"getmetatable(_G).__index={}":   "readonly table",
		"getmetatable(KEYS).x=1":        "",
		"return 1 ..{}":                 "attempt to concatenate a table value",
		strings.Repeat("(", 1000) + "1": "",
		"return " + strings.Repeat("-", 1) + strings.Repeat("(", 5000) + "1" + strings.Repeat(")", 5000): "",

		"return " + strings.Repeat("{", 5000) + strings.Repeat("}", 5000): "syntax levels",
	} {
		if got, err := run(t, p, text); err == nil && want != "" || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.60s: %s, %v, want %s", text, got, err, want)
		}
	}
	if got, err := run(t, p, "return ('ab'):rep(2)"); err != nil || got != "abab" {
		t.Errorf("after the other scripts: got %s, %v, want abab", got, err)
	}
}

func BenchmarkRun(b *testing.B) {
	p := newPool()
	compiled, err := Compile("user_script", "if KEYS[1] == 'a' then return 1 else return 0 end")
	if err != nil {
		b.Fatal(err)
	}
	b.ReportAllocs()
	for b.Loop() {
		keys := NewTable(1)
		keys.Append(lua.LString("a"))
		if _, err := p.Run(b.Context(), "", compiled, map[string]lua.LValue{"KEYS": keys}, nil, upTo(0)); err != nil {
			b.Fatal(err)
		}
	}
}
