//go:build e2e

package redis

import (
	"crypto/sha1"
	"encoding/hex"
	"math/rand/v2"
	"slices"
	"strings"
)

// grammar generates commands. Each name expands to one of its productions, chosen at random. In a production, <name> is
// a nonterminal, <name>* repeats it up to three times, and <name>+ one to three times. There are few keys, so that
// types and states collide.
//
// TTLs are long enough that no key expires during a test. Relative and absolute times are far apart, so GT and LT do
// not depend on the clock.
var grammar = map[string][]string{
	"command": {
		"get <key>", "get <key>", "strlen <key>", "getrange <key> <index> <index>", "substr <key> <index> <index>",
		"mget <key>+",
		"set <key> <value>", "set <key> <value>", "set <key> <value> <set-option>*", "set <key> <value> <set-option>*",
		"setex <key> <seconds> <value>", "psetex <key> <milliseconds> <value>", "setnx <key> <value>",
		"getset <key> <value>", "getdel <key>",
		"getex <key>", "getex <key> <getex-option>", "getex <key> <getex-option>*", "mset <key-value>+",
		"msetnx <key-value>+",
		"append <key> <value>", "setrange <key> <index> <value>", "incr <key>", "decr <key>", "incrby <key> <integer>",
		"decrby <key> <integer>",
		"incrbyfloat <key> <float>",

		"hget <key> <field>", "hmget <key> <field>+", "hgetall <key>", "hkeys <key>", "hvals <key>", "hlen <key>",
		"hexists <key> <field>",
		"hstrlen <key> <field>", "hset <key> <field-value>+", "hset <key> <field-value>+", "hmset <key> <field-value>+",
		"hsetnx <key> <field> <value>",
		"hdel <key> <field>+", "hincrby <key> <field> <integer>", "hincrbyfloat <key> <field> <float>",
		"hscan <key> 0 <scan-option>*",

		"del <key>+", "unlink <key>+", "exists <key>+", "touch <key>+", "type <key>", "ttl <key>", "pttl <key>",
		"expiretime <key>", "pexpiretime <key>",
		"persist <key>", "expire <key> <seconds> <expire-option>*", "pexpire <key> <milliseconds> <expire-option>*",
		"expireat <key> <time> <compare-option>*", "pexpireat <key> <time-milliseconds> <compare-option>*",
		"rename <key> <key>", "renamenx <key> <key>", "copy <key> <key> <copy-option>*", "move <key> <database>",
		"scan <cursor> count 1000 <scan-option>*", "keys <pattern>", "dbsize", "randomkey", "object refcount nokey",

		"multi", "multi", "multi", "exec", "exec", "exec", "exec", "discard", "watch <key>+", "watch <key>+", "unwatch",
		"eval <script> <keys>", "eval <script> <keys>", "eval_ro <script> <keys>", "evalsha <hash> <keys>",
		"evalsha_ro <hash> <keys>",
		"script load <script>", "script exists <hash>+",

		"select <database>", "ping", "ping <value>", "echo <value>", "client setname <field>", "client getname",
		"hello <protocol>",
		"reset", "flushdb", "flushall", "nosuchcommand <value>*", "client nosuchcommand", "script nosuchcommand",
		"object nosuchcommand <key>",
		"config nosuchcommand",

		"publish <key> <value>", "spublish <key> <value>", "pubsub numsub <key>*", "pubsub channels <pattern>*",
		"pubsub numpat", "pubsub shardnumsub <key>*", "pubsub nosuchcommand",
		"config set notify-keyspace-events ?",
	},
	"set-command": {
		"sadd <set> <member>+", "sadd <set> <member>+", "sadd <set> <member>+ <member>+", "srem <set> <member>+",
		"scard <set>", "smembers <set>", "sismember <set> <member>", "smismember <set> <member>+",
		"srandmember <set>", "srandmember <set> <count>", "spop <set> <all-or-none>", "smove <set> <set> <member>",
		"sscan <set> 0 count 1000 <scan-option>*",
		"sunion <set>+", "sinter <set>+", "sdiff <set>+", "sunionstore <set> <set>+",
		"sinterstore <set> <set>+", "sdiffstore <set> <set>+",
		"expire <set> 10000", "ttl <set>", "type <set>",
	},
	"zset-command": {
		"zadd <zset> <score-member>+", "zadd <zset> <score-member>+", "zadd <zset> <score-member>+ <score-member>+",
		"zadd <zset> <add-option>* <score-member>", "zadd <zset> <add-option>+ <score-member>+",
		"zincrby <zset> <score-member>", "zrem <zset> <member>+", "zcard <zset>", "zscore <zset> <member>",
		"zmscore <zset> <member>+", "zrank <zset> <member>", "zrevrank <zset> <member>", "zcount <zset> <score-range>",
		"zrange <zset> 0 -1 withscores", "zrange <zset> <index> <index> <range-option>*",
		"zrevrange <zset> <index> <index> <range-option>*", "zrange <zset> <score-range> byscore <range-option>*",
		"zrangebyscore <zset> <score-range> <range-option>*", "zrevrangebyscore <zset> <score-range> <range-option>*",
		"zremrangebyrank <zset> <index> <index>", "zremrangebyscore <zset> <score-range>",
		"zpopmin <zset> <count>*", "zpopmax <zset> <count>*",
		"zscan <zset> 0 count 1000 <scan-option>*", "zinterstore <zset> <inputs> <weight-option>*",
		"expire <zset> 10000", "ttl <zset>", "rename <zset> <key>",
	},
	"list-command": {
		"lpush <list> <member>+", "rpush <list> <member>+", "rpush <list> <member>+ <member>+", "llen <list>",
		"lpushx <list> <member>+", "rpushx <list> <member>+", "lpop <list> <count>*", "rpop <list> <count>*",
		"lindex <list> <index>", "lrange <list> 0 -1", "lrange <list> <index> <index>", "ltrim <list> <index> <index>",
		"lset <list> <index> <member>", "lrem <list> <count> <member>",
		"expire <list> 10000", "ttl <list>", "copy <list> <key> replace",
	},
	"set":    {"s", "s", "s", "t", "t", "<key>"},
	"zset":   {"y", "y", "y", "z", "z", "<key>"},
	"list":   {"k", "k", "k", "l", "l", "<key>"},
	"member": {"a", "a", "b", "c", "h", "ab", "1", "2", "10", "-1.5", "", "\xff\r\n"},
	"score": {
		"0", "1", "1", "2", "3", "-1", "0.1", "2.5", "-2.5", "1e300", "1e-7", "inf", "-inf", "+inf", "<bad-score>",
	},
	"bad-score":    {"nan", "x", "", " 1", "1 ", "0x10", "1e400", "1e-400", "1_0", "Infinity", ".5", "1.", "1e"},
	"score-member": {"<score> <member>"},
	"score-range":  {"<score-bound> <score-bound>", "-inf <score-bound>", "<score-bound> +inf", "inf <score-bound>"},
	"score-bound":  {"<score>", "<score>", "(1", "(2", "(0", "(-inf", "(inf", "(", "(x"},
	"inputs":       {"2 <zset> <zset>", "2 <zset> <set>", "1 <zset>", "3 <zset> <zset> <set>", "<count> <zset>+"},
	"weight-option": {
		"weights <score> <score>", "weights <score> <score>", "aggregate min", "aggregate MAX", "aggregate sum",
		"aggregate x", "withscores",
	},
	"all-or-none":  {"0", "100", "-1", "x"},
	"add-option":   {"nx", "xx", "gt", "lt", "ch", "ch", "incr"},
	"range-option": {"withscores", "withscores", "rev", "limit <count> <count>", "limit <count> <count>", "byscore"},

	"key": {"a", "a", "b", "b", "c", "h", "h", "sess:1", "", "\x00\xff\r\n"},
	"field": {
		"f", "f", "g", "1", "", "\x00\xff\r\n",
		"a field that is longer than sixty-four characters, so that Redis keeps it in another way",
	},
	"key-value": {"<key> <value>"}, "field-value": {"<field> <value>"},
	"value": {
		"", "x", "hello", "0", "1", "-1", "10", "007", "+1", " 1", "1 ", "3.0", "1e2", "0x10", "9223372036854775807",
		"-9223372036854775808", "9223372036854775808",
		"\x00\xff\r\n", "ünï", "{}", `{"a":1}`, "a text of more than forty-four characters, which Redis keeps as it is",
		"nan", "inf", "-0", "0.1", "<float>", "<integer>",
	},
	"count": {"0", "1", "2", "-1", "-5", "100", "x"},
	"index": {"0", "1", "2", "3", "5", "-1", "-2", "-5", "100", "-100", "<integer>"},
	"integer": {
		"1", "2", "-1", "10", "0", "9223372036854775807", "-9223372036854775808", "9223372036854775808", "-0", "01",
		"1.5", "x", "", "5000000000",
	},
	"float": {
		"1", "0.1", "-0.1", "3.14159", "1e3", "5.0e-2", "-1e10", "0", "-0.0", "inf", "-inf", "nan", "x", "", " 1", "1 ",
		"0x10", "1e400", "1e17", "123456789012345678", "0.00000000000000001",
	},

	"seconds":           {"10000", "20000", "30000", "0", "-1", "<bad-time>"},
	"milliseconds":      {"10000000", "20000000", "0", "-1", "<bad-time>"},
	"time":              {"4102444800", "4102448400", "4102452000", "1", "0", "-1", "<bad-time>"},
	"time-milliseconds": {"4102444800000", "4102448400000", "4102452000000", "1", "0", "-1", "<bad-time>"},
	"bad-time":          {"9223372036854775807", "-9223372036854775808", "9223372036854775", "x", "1.5", ""},

	"set-option": {
		"nx", "xx", "get", "keepttl", "ex <seconds>", "px <milliseconds>", "exat <time>", "pxat <time-milliseconds>",
		"ex", "persist", "x",
	},
	"getex-option": {
		"persist", "ex <seconds>", "px <milliseconds>", "exat <time>", "pxat <time-milliseconds>", "ex", "keepttl", "x",
	},
	"expire-option":  {"nx", "xx", "x"},
	"compare-option": {"nx", "xx", "gt", "lt", "gt", "lt", "x"},
	"copy-option":    {"replace", "db <database>", "replace", "db", "x"},
	"scan-option": {
		"match <pattern>", "count 1000", "type string", "type hash", "type nosuchtype", "match", "count 0",
		"count x", "x",
	},
	"cursor": {"0", "0", "0", "0", "x", "-1", "", "1x"},
	"pattern": {
		"*", "*", "?", "[a-c]", "[^a]", "sess:*", `\a`, "a*", "*1", "[", "[a", "", "h", "[c-a]", `[\a]`, "**", "a[]",
	},
	"database": {"0", "0", "0", "1", "1", "16", "-1", "x"},
	"protocol": {"2", "3", "3", "4", "x"},

	"keys": {
		"0", "1 <key>", "1 <key> <value>", "2 <key> <key>", "1 <key> <value>+", "2 <key>", "-1", "x", "<integer> <key>",
	},
}

// scripts holds the Lua scripts used by generated commands.
var scripts = []string{
	"return 1", "return 'x'", "return nil", "return true", "return false", "return 3.99", "return -3.99",
	"return {1,2,{3,'x',nil,4}}", "return {ok='fine'}", "return {err='ERR bad'}",
	"return {err='bad'}", "return {}", "return KEYS", "return ARGV", "return {KEYS[1],ARGV[1],#KEYS,#ARGV}",
	"return redis.status_reply('x')", "return redis.error_reply('MY error')",
	"return redis.error_reply('myerror')", "return redis.error_reply('-MY error')",
	"return redis.call('get',KEYS[1])", "return redis.pcall('get',KEYS[1])", "return redis.call('set',KEYS[1],ARGV[1])",
	"return redis.call('incr',KEYS[1])",
	"return redis.call('hget',KEYS[1],'f')", "return redis.call('hmget',KEYS[1],'f','g')",
	"return redis.call('hset',KEYS[1],'f',1)", "return redis.call('del',KEYS[1])",
	"local v = redis.call('get',KEYS[1]) if v then return redis.call('set',KEYS[1],v..'x') " +
		"else return redis.call('hlen',KEYS[1]) end",
	"redis.call('set',KEYS[1],'y') return redis.call('nosuch')", "return redis.call('get')", "return redis.call()",
	"return redis.pcall('get')", "return redis.pcall('nosuch')",
	"local r = redis.pcall('incr',KEYS[1]) if type(r)=='table' then return r.err end return r",
	"return redis.call('type',KEYS[1])", "return redis.call('type',KEYS[1]).ok",
	"return redis.call('ttl','nokey')", "return redis.call('exists',KEYS[1])", "return redis.call('set',KEYS[1],10.5)",
	"return redis.call('set',KEYS[1],1e15)",
	"return redis.call('set',KEYS[1],{})", "return tostring(redis.call('get','nokey'))", "return redis.sha1hex('x')",
	"error('x')", "error({err='MY error'})", "return nosuchvariable",
	"x = 1", "return", "return (", "return string.format('%d %s %5.2f',3,'x',1.5)", "return cjson.encode({1,'x',true})",
	"return cjson.decode(ARGV[1])", "return tonumber(ARGV[1])",
	"return redis.call('eval','return 1',0)", "return redis.call('multi')", "return redis.call('mget',KEYS[1],'nokey')",
	"redis.call('del',KEYS[1]) return #redis.call('scan',0,'count',1000)[2]",
	"redis.call('set',KEYS[1],1) return #redis.call('keys','*')",
	"return #redis.call('keys','*')", "return redis.call('getex',KEYS[1])",
	"return redis.call('expire',KEYS[1],10000)", "return redis.call('GET',KEYS[1])", "return redis.call('exists')",
	"return redis.call('append',KEYS[1],1)",
}

// words expands a grammar symbol into random arguments.
func words(r *rand.Rand, name string) []string {
	switch name {
	case "script":
		return []string{scripts[r.IntN(len(scripts))]}
	case "hash":
		sum := sha1.Sum([]byte(scripts[r.IntN(len(scripts))]))
		return []string{hex.EncodeToString(sum[:])}
	}
	texts := grammar[name]
	text := texts[r.IntN(len(texts))]
	if !strings.Contains(text, "<") && name != "keys" && name != "range" &&
		!strings.HasSuffix(name, "command") && !strings.HasSuffix(name, "-option") {
		return []string{text} // a single argument, which may contain spaces
	}
	var all []string
	for word := range strings.SplitSeq(text, " ") {
		inner, times := word, 1
		switch {
		case strings.HasSuffix(word, ">*"):
			inner, times = word[:len(word)-1], r.IntN(4)
		case strings.HasSuffix(word, ">+"):
			inner, times = word[:len(word)-1], 1+r.IntN(3)
		}
		if !strings.HasPrefix(inner, "<") {
			all = append(all, word)
			continue
		}
		for range times {
			all = append(all, words(r, strings.Trim(inner, "<>"))...)
		}
	}
	return all
}

// step is a command sent by one client.
type step struct {
	client int
	args   []string
	last   bool // ends a pipeline: read the replies before sending more
}

// clients is the number of clients per stream. The second one speaks RESP3.
const clients = 2

// mixes lists the symbols from which a stream may draw its commands. Each concentrates on one type, so that the keys of
// that type fill up.
var mixes = [][]string{
	{"command"}, {"command"}, {"command"},
	{"command", "set-command", "set-command"},
	{"command", "list-command", "list-command"},
	{"command", "set-command", "zset-command", "zset-command", "zset-command", "zset-command"},
}

// stream returns n random commands.
func stream(r *rand.Rand, n int) []step {
	steps := make([]step, n)
	client, open := 0, [clients]bool{} // whether each client is inside MULTI
	symbols := mixes[r.IntN(len(mixes))]
	for i := range steps {
		s := step{client: client, args: words(r, symbols[r.IntN(len(symbols))]), last: r.IntN(4) == 0}
		for open[client] && slices.Contains(wholeDatabase, s.args[0]) {
			s.args = words(r, "command")
		}
		switch s.args[0] {
		case "multi":
			open[client] = true
		case "exec", "discard", "reset":
			open[client] = false
		}
		switch r.IntN(50) { // occasionally change the arity or the case
		case 0:
			s.args = append(s.args, words(r, "value")...)
		case 1:
			s.args = s.args[:max(len(s.args)-1, 1)]
		case 2:
			s.args[0] = strings.ToUpper(s.args[0])
		}
		if s.last && r.IntN(3) == 0 {
			client = r.IntN(clients)
		}
		steps[i] = s
	}
	return steps
}
