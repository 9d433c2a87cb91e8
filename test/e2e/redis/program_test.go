//go:build e2e

package redis

import (
	"math/rand/v2"
	"regexp"
	"strings"
)

// luaPrelude defines show, which describes values exactly, whatever the order of a table's keys. It hides the signs of
// zero and NaN, and the wording of the errors that the program has not raised itself.
const luaPrelude = `local function describe(v,depth)
 if type(v)=='number' then return v~=v and 'nan' or v==0 and '0' or string.format('%.17g',v) end
 if type(v)=='string' then return string.format('%q',(v:gsub('%-nan','nan'))) end
 if type(v)=='boolean' then return tostring(v) end
 if type(v)~='table' or depth>3 then return type(v) end
 local parts={}
 for k,e in pairs(v) do parts[#parts+1]=describe(k,depth+1)..'='..describe(e,depth+1) end
 table.sort(parts)
 return '{'..table.concat(parts,',')..'}'
end
local log={}
local function show(...) log[#log+1]=select('#',...)..describe({...},0) end
local function try(ok,...) if ok or tostring((...)):find('mine$') then show(ok,...) else show('error') end end
local function id(...) return ... end
local function two() return 7,8 end
local function none() end
local meta={__index=function(_,k) return k end,__call=function(_,x) return x end,__unm=function() return 'unm' end}
for _,e in ipairs{'add','sub','mul','div','mod','pow','concat'} do
 meta['__'..e]=function(x,y) return e..type(x)..type(y) end
end
local object=setmetatable({},meta)
`

// luaGrammar maps a symbol to its alternatives, which are separated by " | ". The first one does not recurse.
//
// It avoids what Lua leaves undefined: the order of pairs, the length of a table with holes, the conversion of huge
// numbers to integers, and the last bit of transcendental functions.
var luaGrammar = map[string]string{
	"program": "local a,b,c,t,f=1,2,3,{4,5,6},id <block> <block> show(a,b,c,t) | <calls> <calls> | " +
		"<calls> return <reply>",
	"calls": "<check> <check> <check> <check>",
	"check": "try(pcall(function() return <call> end))\n | try(pcall(function() <steps> end))\n",

	// The language.
	"block": "<statement>;\n<statement>;\n<statement>;\n",
	"statement": "a,b=b,a | <place>=<number> | <place>,<place>=<number>,<number> | <var>=<number> | " +
		"<place>,<place>,<place>=<number>,two() | <var>,<var>=<number>,<number>,<any> | show(<list>) | show(<any>) | " +
		"local <var>,<var>=<number>,<number> | do local x,y,z=<list> show(x,y,z) end | " +
		"do local x,y=<any>,<any> x,y=<list> show(x,y) x=<any> or x y=(<any> or y) and y show(x,y) end | " +
		"if <any> then <block> elseif <any> then <statement> else <statement> end | " +
		"for i=<bound>,<bound> do show(i) <statement> end | for i=3,<bound>,'-1' do <statement>; show(i) end | " +
		"for k,v in next,{<number>,<number>} do show(k,v) <statement> end | for k in next,{1} do show(k) end | " +
		"for k,v in ipairs(t) do <var>=v end | " +
		"do local n=0 while n<2 do n=n+1 <statement>; if <any> then break end end end | " +
		"do local n=0 repeat local m=n n=n+1 f=function() return m end <statement> until m>0 end | " +
		"for i=1,2 do do local x=<number> f=function() x=x+1 return x end if <any> then break end end end | " +
		"f=function() <var>=<var>+1 return <var> end | local f=function() return f()or 0 end | show(f()) | " +
		"try(pcall(function() <block> <raise> end)) | " +
		"try(xpcall(function() local x=<number> f=function() return x end <raise> end,id)) | " +
		"do local function g(x,y,...) x=<any> y=id(x,y) <statement>; x,y=... return x,y,... end " +
		"show(g(<list>)) end | " +
		"do local o={n=<number>} function o:m(x) return self.n+x end <var>=o:m(<number>) end",
	"raise": "error('mine') | error('mine',0) | error({err='mine'}) | error() | local x=nil+1 | " +
		"assert(false,'mine') | " +
		"local function g() error('mine',2) end\ng() | return <list>",
	"var":   "a | b | c",
	"place": "a | b | c | t[1] | t[2] | t.x",
	"bound": "1 | 2 | '2' | ' 0x2 ' | 1.5 | #t | (two())-6",
	"number": "<var> | <var> | <small> | t[1] | (<number><arithmetic><number>) | (<any> and <number> or <number>) | " +
		"(<number> or <any>) | (id(<number>,1)) | (two()) | #t | (<number>+'010') | (- <var>) | (<number>/<small>)",
	"arithmetic": "+ | - | * | %",
	"any": "<var> | <number> | nil | true | false | 'x' | (<any> and <any>) | (<any> or <any>) | (not <any>) | " +
		"(<number><comparison><number>) | (<any>==<any>) | {<list>} | {<any>,x=two(),[9]=<any>} | (none()) | t.y | " +
		"(<small> ..'x'..<small>)",
	"comparison": "< | <= | > | >= | == | ~=",
	"list":       "<any> | <any>,<list> | two() | none() | id(<list>) | unpack(t) | select(2,1,<list>)",

	// Values.
	"small": "1 | 0 | 2 | 3 | 5 | (-1) | (-2) | 10 | (2.5)",
	"float": "(0.1) | (1/3) | 1e15 | 1e14 | 123456789012345678 | 1e100 | 1e-5 | (-7.25) | 2^53 | 2^31 | 0x10 | " +
		"0010 | " +
		"255 | 256 | 65536 | (-129) | (-40000) | 2^40 | (1700000000.123456) | 1000 | <small>",
	"extreme": "math.huge | -math.huge | 1e999 | 2^63 | <float> | <float>",
	"numeric": `'10' | '010' | '0x1F' | '-0x10' | ' 5 ' | '1e2' | '1e' | '.5' | '5.' | '0b11' | '0o7' | '1_0' | '' | ` +
		`'+3' | '--3' | '\t4\r' | '0x' | '0x.8p1' | '1 2' | '0.30'`,
	"int":     "<small> | <small> | '2' | '010' | nil",
	"operand": "<float> | <float> | <numeric> | <numeric> | object | nil | 'x' | {}",
	"text":    `'hello world' | '' | 'a,b,,c' | 'Ab1 _-' | 'ä\255' | 'a\0b' | '(x(y))' | ('ab'):rep(60) | <float>`,
	"pattern": `'o' | '' | '%w+' | '(%a)(%a)' | '^a' | '[^,]*' | '%d+%.?' | '()b' | '.-,' | '%b()' | ` +
		`'%f[%w].' | '%' | ` +
		`'[a' | '(a' | '%s*$' | '[%a-]' | '%z' | 1 | '(.)%1'`,
	"value": "<float> | <text> | true | false | {} | {<value>,<value>} | {k=<value>} | {[2]=1} | {[20]=1} | " +
		"{[0.1+0.2]=1} | cjson.null | <extreme>",

	// Operators and libraries.
	"call": "<operation> | <operation> | <base> | <string> | <string> | <format> | <math> | <bit> | <codec> | " +
		"<codec> | " +
		"<redis>",
	"operation": "<operand><arithmetic><operand> | <operand>/<operand> | <operand> ..<operand> | - <operand> | " +
		"(<operand>)^2 | " +
		"<operand><comparison><operand> | <extreme> ..'' | <extreme>%<extreme> | object(<small>)",
	"base": "tostring(<extreme>) | tonumber(<operand>) | tonumber(<numeric>,<radix>) | " +
		"tonumber('inf'),tonumber('1e999') | " +
		"select(<int>,1,2,3) | unpack({1,2,3,[0]=0},<int>,<int>) | rawset({},<small>,1) | assert(<operand>,2) | " +
		"type(<value>) | loadstring('return 1+...')(<small>) | (loadstring('return +')) | _VERSION | " +
		"{<fifty>,two()} | {<fifty>,x=1,y=two()} | {<fifty>,x=1,<fifty>,1,two()} | type(collectgarbage('count'))",
	"radix": "16 | 2 | 10 | 36 | '8' | 1",
	"fifty": strings.Repeat("1,2,3,4,5,", 9) + "6,7,8,9,10",
	"string": "string.len(<text>) | string.sub(<text>,<int>,<int>) | string.byte(<text>,<int>,<int>) | " +
		"string.byte(<text>) | string.char(<int>,65,66,67,'68') | string.rep(<text>,<int>) | string.upper(<text>) | " +
		"string.reverse(<text>) | string.find(<text>,<pattern>,<int>) | string.find(<text>,<pattern>,1,true) | " +
		"string.match(<text>,<pattern>,<int>) | string.gmatch(<text>,<pattern>)() | " +
		"string.gsub(<text>,<pattern>,<replacement>,<int>)",
	"replacement": "'%0%0' | '%1' | '%2' | '%%' | <float> | {o=1/3,a=true} | id | none",
	"format": "string.format('%<flags><width><real>',<extreme>) | " +
		"string.format('%<flags><width><whole>',<integer>) | " +
		"string.format('%<width>s',<text>) | string.format('%q%-3c',<text>,65) | string.format('%s%d',<operand>,'010')",
	"flags":   " | - | + | 0 | +0 |  ",
	"width":   " | 5 | 12 | .3 | 8.2 | .14 | 100",
	"real":    "f | e | g | G | E",
	"whole":   "d | i | x | X | o | u",
	"integer": "<small> | 255 | 2^40 | '12' | (-129)",
	"math": "math.<exact>(<operand>) | math.<exact>(<extreme>) | math.<binary>(<operand>,<operand>) | " +
		"math.log10(1000),math.log10(1e15) | math.ldexp(<float>,<int>) | math.pow(<small>,2) | math.pi",
	"exact":  "floor | ceil | abs | sqrt | modf | frexp",
	"binary": "min | max | fmod | mod",
	"bit": "bit.<logic>(<bits>,<bits>) | bit.<logic>(<bits>,<bits>,<bits>) | bit.tobit(<bits>) | bit.bnot(<bits>) | " +
		"bit.bswap(<bits>) | bit.tohex(<bits>,<small>*2)",
	"logic": "band | bor | bxor | lshift | rshift | arshift | rol | ror",
	"bits":  "<float> | <numeric>",
	"codec": "cjson.encode(<value>) | cjson.decode(cjson.encode(<value>)) | cjson.decode([==[<json>]==]) | " +
		"struct.pack('<option><option><option>',<integer>,<integer>,<integer>) | " +
		"struct.unpack('<option><option><option>',<bytes>:rep(3),<int>) | struct.size('<option><option><option>')",
	"json": `1 | -0.5e1 | 0x10 | +1 | 01 | 1. | .5 | -inf | 1e999 | true | nul | null | "a\n\/" | ` +
		`"\u00e4\ud83d\ude00" | ` +
		"\"\xff\t\" | " + `"\ud83d" | "\x" | "a | [] | {} | [<json>, <json>] | {"a":<json>,"b" : <json>} | [1,] | ` +
		`{"a"} | 1 2`,
	"bytes": `('\1\2\3\4') | ('\146\1\192\161a') | ('\129\161k\205\1\0') | ('\196\1a') | ('\193') | ` +
		`('\207\255\0\0\0\0\0\0\0') | ('\129\192\1') | ('\2ab\0\254\255\0') | ('\220\0\1\208\200')`,
	"option": "b | B | h | H | l | L | T | i | I2 | i3 | f | d | x | c | c2 | Bc0 | s | > | > | < | ! | !4 | !3 | i33",
	"redis": "redis.call('echo',<extreme>) | redis.call('echo',<operand>) | redis.sha1hex(<text>) | " +
		"redis.status_reply(<operand>) | redis.error_reply('MY error') | redis.set_repl(<int>) | " +
		"redis.set_repl(redis.REPL_ALL),redis.REPL_NONE,redis.REPL_AOF,redis.REPL_REPLICA,redis.REPL_SLAVE | " +
		"redis.log(redis.LOG_DEBUG,<text>) | redis.log(<int>) | pcall(redis.call,'incr','k','x') | " +
		"redis.REDIS_VERSION_NUM>=0x070000",
	"steps": "local t={1,2,3} <change> <change> return t,#t,table.maxn(t),table.getn(t) | " +
		"local t={} for i=1,<small>*3 do t[i]={i*7%<small>,i} end " +
		"table.sort(t,function(x,y) return x[1]<y[1] end) return t | " +
		"math.randomseed(<integer>) return math.random(),math.random(10),math.random(<small>,'7') | " +
		"return table.concat({<float>,<text>,<value>},<text>,<int>,<int>) | " +
		"table.foreachi({4,5},show) return table.foreach({k=<value>},id) | " +
		"redis.call('hset','h','f',<float>) " +
		"return redis.call('hgetall','h'),redis.call('hmget','h','g','f')",
	"change": "table.insert(t,4) | table.insert(t,1,5) | table.insert(t,'2',6) | show(table.remove(t)) | " +
		"show(table.remove(t,<int>)) | t[#t]=nil | table.sort(t,function(x,y) return x>y end) | table.insert(t,1,2,3)",

	// Conversion to a reply.
	"reply":  "{log,<result>}",
	"result": "<float> | <text> | true | false | {<result>,<result>} | {ok='fine'} | {1,nil,2}",
}

var luaSymbol = regexp.MustCompile(`<[a-z]+>`)

// luaProgram returns a random program without its prelude. It returns what it has passed to show.
func luaProgram(r *rand.Rand) string {
	program := expandLua(r, "<program>", 0)
	if strings.Contains(program, "return {log,") {
		return program
	}
	return program + " return log"
}

func expandLua(r *rand.Rand, text string, depth int) string {
	const maxDepth = 7
	return luaSymbol.ReplaceAllStringFunc(text, func(symbol string) string {
		alternatives := strings.Split(luaGrammar[symbol[1:len(symbol)-1]], " | ")
		if depth > maxDepth {
			alternatives = alternatives[:1]
		}
		return expandLua(r, alternatives[r.IntN(len(alternatives))], depth+1)
	})
}
