package resp

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"go.uber.org/zap/zaptest"

	"klatch/internal/record"
	"klatch/internal/tenant"
	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/netsim"
	"klatch/module/redis/internal/keyspace"
	"klatch/store"
	"klatch/store/memory"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testClient sends and compares raw RESP.
type testClient struct {
	t       *testing.T
	net     net.Conn
	replies *bufio.Reader
}

// start starts a server on a simulated network. Call it in a synctest bubble, so that timeouts and TTLs do not depend
// on machine speed. If password is not empty, clients must authenticate as "app".
func start(t *testing.T, password string, changes ...func(*Options)) *netsim.Listener {
	t.Helper()
	s := memory.New(memory.Options{})
	t.Cleanup(func() { s.Close() })
	return startOn(t, s, 1, password, changes...)
}

// startOn is like start for a node that shares its store with others, and receives no invalidations from them.
func startOn(t *testing.T, s store.Store, writer uint64, password string, changes ...func(*Options)) *netsim.Listener {
	t.Helper()
	listener := netsim.Listen(t)
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: writer})
	values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t", MaxBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	login := func(_, name, given string) Grant {
		if (name == "app" || name == "default") && given == password {
			return func() *keyspace.Manager { return values }
		}
		return nil
	}
	options := Options{Values: values, Logger: zaptest.NewLogger(t), Login: login}
	for _, change := range changes {
		change(&options)
	}
	if password != "" {
		options.Values = nil
	}
	server := New(options)
	go server.Serve(listener)
	t.Cleanup(func() {
		listener.Close()
		server.Close(context.Background())
		values.Close()
	})
	return listener
}

func connect(t *testing.T, server *netsim.Listener) *testClient {
	t.Helper()
	c, err := server.Dial(t.Context(), "", "")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(time.Minute))
	return &testClient{t, c, bufio.NewReader(c)}
}

// expect pipelines commands, separated by "; ", and compares the replies with want, in which " | " stands for CRLF.
func (c *testClient) expect(commands, want string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, strings.ReplaceAll(commands, "; ", "\r\n")+"\r\n"); err != nil {
		c.t.Fatal(err)
	}
	want = strings.ReplaceAll(want, " | ", "\r\n") + "\r\n"
	got := make([]byte, len(want))
	if n, err := io.ReadFull(c.replies, got); err != nil || string(got) != want {
		c.t.Fatalf("%.300s: got %q, %v, want %q", commands, got[:n], err, want)
	}
}

func TestCommandRepliesMatchRedis(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		for _, step := range [][2]string{
			{"PING; ping x; echo 'a b'", "+PONG | $1 | x | $3 | a b"},
			{"get a; set a 1; GET a; strlen a", "$-1 | +OK | $1 | 1 | :1"},
			{"incr a; incrby a 10; decr a; decrby a 2; incrbyfloat a 0.5", ":2 | :12 | :11 | :9 | $3 | 9.5"},
			{"incr a", "-ERR value is not an integer or out of range"},
			{"incrbyfloat a inf; incrbyfloat z 0.1; incrbyfloat z -0.1; del z",
				"-ERR increment would produce NaN or Infinity | $3 | 0.1 | $1 | 0 | :1"},
			{"set n 9223372036854775807; incr n", "+OK | -ERR increment or decrement would overflow"},
			{"append a x; getrange a -2 -1; setrange a 5 y; get a", ":4 | $2 | 5x | :6 | $6 | 9.5x\x00y"},
			{"set a 2 nx; set a 2 xx get; set b 1 xx; setnx b 1; setnx b 2", "$-1 | $6 | 9.5x\x00y | $-1 | :1 | :0"},
			{"mget a none b; mset a 1 b 2 c 3; msetnx d 1 a 1; exists a b d a",
				"*3 | $1 | 2 | $-1 | $1 | 1 | +OK | :0 | :3"},
			{"set a 1 ex 100; ttl a; persist a; ttl a; ttl none; expire a 10 nx; expire a 5 gt; pttl none",
				"+OK | :100 | :1 | :-1 | :-2 | :1 | :0 | :-2"},
			{"set past 1; set past 2 pxat 1; get past; exists past; dbsize", "+OK | +OK | $-1 | :0 | :4"},
			{"set a 1 ex 0", "-ERR invalid expire time in 'set' command"},
			{"set a 1 ex 10 px 10; set a", "-ERR syntax error | -ERR wrong number of arguments for 'set' command"},
			{"expire b -1; get b; getdel a; get a; del c d none; type n", ":1 | $-1 | $1 | 1 | $-1 | :1 | +string"},
			{"rename none x; set a 1; rename a b; get b; renamenx b n; rename b b",
				"-ERR no such key | +OK | +OK | $1 | 1 | :0 | +OK"},
			{"hset h a 1 b 2; hset h a 3 c 4; hget h a; hmget h b x; hlen h; hexists h c; hstrlen h a",
				":2 | :1 | $1 | 3 | *2 | $1 | 2 | $-1 | :3 | :1 | :1"},
			{"hgetall h; hdel h a b x; hkeys h; hvals h; hmset h d 1; hsetnx h d 2",
				"*6 | $1 | a | $1 | 3 | $1 | b | $1 | 2 | $1 | c | $1 | 4 | :2 | *1 | $1 | c | *1 | $1 | 4 | +OK | :0"},
			{"hincrby h d 2; hincrbyfloat h d 0.5; hincrby h d 1; hdel h c d; exists h; hset b x 1; get h",
				":3 | $3 | 3.5 | -ERR hash value is not an integer | :2 | :0 | " +
					"-WRONGTYPE Operation against a key holding the wrong kind of value | $-1"},
			{"set m 1; move m 0; move m 1; move m 1; select 1; getdel m; select 0",
				"+OK | -ERR source and destination objects are the same | :1 | :0 | +OK | $1 | 1 | +OK"},
			{"set e 1 exat 1; getdel e; incr e; getex e persist; del e", "+OK | $-1 | :1 | $1 | 1 | :1"},
			{"getex none ex x; expire none x y; hscan none 0 x; getrange none 0 x",
				"$-1 | -ERR Unsupported option y | *2 | $1 | 0 | *0 | -ERR value is not an integer or out of range"},
			{"multi; config nonsense; exec; object freq",
				"+OK | -ERR unknown subcommand 'nonsense'. Try CONFIG HELP. | " +
					"-EXECABORT Transaction discarded because of previous errors. | " +
					"-ERR unknown subcommand 'freq'. Try OBJECT HELP."},
			{`incr e; eval_ro "return redis.call('set',KEYS[1],1)" 1 e; del e`,
				":1 | " +
					"-ERR Write commands are not allowed from read-only scripts. " +
					"script: beef354d82996a708aa0deac229a63225ff0dd9c, on @user_script:1. | :1"},
			{"zadd y 2 a 3 b; zadd z 9 b; zinterstore y 2 y z weights 2 0; zpopmin y 9; zinterstore z 2 y z; exists z",
				":2 | :1 | :1 | *2 | $1 | b | $1 | 6 | :0 | :0"},
			{"nonsense a 'b c'", "-ERR unknown command 'nonsense', with args beginning with: 'a' 'b c' "},
			{"select 1; get b; select 0; get b; select 99", "+OK | $-1 | +OK | $1 | 1 | -ERR DB index is out of range"},
			{"hello 3; get none; hello 9",
				"%7 | $6 | server | $5 | redis | $7 | version | $5 | 7.2.4 | $5 | proto | :3 | $2 | id | :1 | $4 | " +
					"mode | $10 | standalone | $4 | role | $6 | master | $7 | modules | *0 | _ | " +
					"-NOPROTO unsupported protocol version"},
		} {
			c.expect(step[0], step[1])
		}
	})
}

func TestCachedGetDoesNotAllocate(t *testing.T) {
	s := memory.New(memory.Options{})
	defer s.Close()
	engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
	values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
	if err != nil {
		t.Fatal(err)
	}
	defer values.Close()
	unused, other := net.Pipe() // the commands are already in the buffer
	defer other.Close()
	defer unused.Close()
	counts, limiter := &Counts{}, &tenant.Limiter{}
	limiter.SetLimits(tenant.Limits{Rate: 1e9})
	usageOf := func(string) (*Counts, *tenant.Limiter) { return counts, limiter }
	c := newConnection(New(Options{Values: values, Tenant: usageOf}), unused)
	defer func() { c.cancel() }()
	roundTrip := func(commands, want string) {
		c.reader.buf, c.reader.begin, c.out.buf = append(c.reader.buf[:0], commands...), 0, c.out.buf[:0]
		c.limitTime(time.Now())
		if err := c.process(); err != errIncomplete || string(c.out.buf) != want {
			t.Fatalf("%q: got %q, %v, want %q", commands, c.out.buf, err, want)
		}
	}
	roundTrip("set key value\r\n", "+OK\r\n")
	get := "*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n*2\r\n$3\r\nGET\r\n$4\r\nnone\r\n"
	if n := testing.AllocsPerRun(1000, func() {
		roundTrip(get, "$5\r\nvalue\r\n$-1\r\n")
		roundTrip("*2\r\n$3\r\nGET\r\n$3\r\nkey\r\n", "$5\r\nvalue\r\n")
	}); n != 0 {
		t.Errorf("GET made %v allocations, want 0", n)
	}
}

func TestTransactions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		c, other := connect(t, server), connect(t, server)
		c.expect("multi; set a 1; incr a; get a; exec", "+OK | +QUEUED | +QUEUED | +QUEUED | *3 | +OK | :2 | $1 | 2")
		c.expect("multi; set a x; incr a; get a; exec",
			"+OK | +QUEUED | +QUEUED | +QUEUED | *3 | +OK | -ERR value is not an integer or out of range | $1 | x")
		c.expect("multi; set a 1; nonsense; exec; get a",
			"+OK | +QUEUED | -ERR unknown command 'nonsense', with args beginning with:  | "+
				"-EXECABORT Transaction discarded because of previous errors. | $1 | x")
		c.expect("watch a none; multi; set a 1", "+OK | +OK | +QUEUED")
		other.expect("set none 1", "+OK")
		c.expect("exec; get a", "*-1 | $1 | x")
		c.expect("watch brief; multi; set a 1", "+OK | +OK | +QUEUED")
		other.expect("set brief 1", "+OK")
		other.expect("del brief", ":1")
		c.expect("exec", "*-1")
		c.expect("watch a; multi; set a 1; exec; exec; discard",
			"+OK | +OK | +QUEUED | *1 | +OK | -ERR EXEC without MULTI | -ERR DISCARD without MULTI")
	})
}

func TestScripts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		c := connect(t, server)
		unlock := "if redis.call('get',KEYS[1])==ARGV[1] then return redis.call('del',KEYS[1]) else return 0 end"
		hash := hashOf([]byte(unlock))
		c.expect("evalsha "+hash+" 1 lock a", "-"+string(errNoScript))
		c.expect("set lock a; eval \""+unlock+"\" 1 lock b; evalsha "+hash+" 1 lock a; get lock", "+OK | :0 | :1 | $-1")
		connect(t, server).expect("script exists "+hash+" x; script flush; script exists "+hash,
			"*2 | :1 | :0 | +OK | *1 | :0")
		for _, step := range [][2]string{
			{"return {1,2.9,'x',true,false,{4},nil,5}", "*6 | :1 | :2 | $1 | x | :1 | $-1 | *1 | :4"},
			{"return redis.call('set','a','1')", "+OK"},
			{"return redis.status_reply('FINE')", "+FINE"},
			{"return redis.error_reply('MY error')", "-MY error"},
			{"return redis.error_reply('wrong')", "-ERR wrong"},
			{"redis.call('select',1) return redis.call('exists','a')", ":0"},
			{"return redis.pcall('xadd','a',1).err", "$52 | ERR Unknown Redis command called from script: 'xadd'"},
			{"return redis.call('type','a').ok..redis.sha1hex('')",
				"$46 | stringda39a3ee5e6b4b0d3255bfef95601890afd80709"},
			{"return redis.pcall('incr','a','b').err",
				"$58 | ERR Wrong number of args calling Redis command from script"},
			{"redis.call('hset','h','f',1.5) return redis.call('hgetall','h')", "*2 | $1 | f | $3 | 1.5"},
			{"return cjson.encode({redis.call('get','none'),KEYS[1]})", "$7 | [false]"},
			{"local a = {} a[1] = a return a", "-ERR reached lua stack limit"},
			{"local a = {} for i = 1, 60 do a = {a, a} end return a", "-ERR reached lua stack limit"},
		} {
			c.expect("eval \""+step[0]+"\" 0", step[1])
		}
		c.expect("eval_ro \"return redis.call('get','a')\" 0", "$1 | 1")
		c.expect("multi; eval_ro \"return redis.pcall('del','a')\" 0; exec",
			"+OK | +QUEUED | *1 | -"+string(errReadOnly))
		c.expect(`eval "#!lua flags=no-writes\nreturn redis.pcall('del','a')" 0; `+
			`eval "#!lua\nreturn 7" 0; eval "#!js\nreturn 7" 0`,
			"-"+string(errReadOnly)+" | :7 | -ERR Unexpected engine in script shebang: js")
		c.expect("hset h f 1; multi; eval \"return redis.call('incr','a')\" 0; get a; exec",
			":0 | +OK | +QUEUED | +QUEUED | *2 | :2 | $1 | 2")
	})
}

func TestFlushComesFirstInTransaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		refused := " | -" + string(errLateFlush) + " | -" + string(errAborted) + " | $1 | 1"
		c.expect("set w 1; multi; get w; flushdb; exec; get w", "+OK | +OK | +QUEUED"+refused)
		c.expect("watch w; multi; flushall; exec; get w", "+OK | +OK"+refused)
		c.expect("multi; select 0; flushdb; set n 1; exec; exists w n",
			"+OK | +QUEUED | +QUEUED | +QUEUED | *3 | +OK | +OK | +OK | :1")
	})
}

func TestKeyListingCommands(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("mset a:1 x a:2 x b x; hset h f 1 g 2; dbsize", "+OK | :2 | :4")
		c.expect("keys a:?; select 1; keys *; select 0; scan 0 match b count 100; scan 0 type hash",
			"*2 | $3 | a:2 | $3 | a:1 | +OK | *0 | +OK | *2 | $1 | 0 | *1 | $1 | b | *2 | $1 | 0 | *1 | $1 | h")
		c.expect("hscan h 0 match g; copy h h2; object encoding b",
			"*2 | $1 | 0 | *2 | $1 | g | $1 | 2 | :1 | $3 | raw")
		c.expect("flushdb; dbsize; exists a:1 h; set a:1 y; get a:1; randomkey",
			"+OK | :0 | :0 | +OK | $1 | y | $3 | a:1")
		c.expect("multi; select 1; set q 1; exec; get q; select 0; get q",
			"+OK | +QUEUED | +QUEUED | *2 | +OK | +OK | $1 | 1 | +OK | $-1")
	})
}

func TestKeyPatterns(t *testing.T) {
	for _, c := range []struct {
		pattern, text string
		want          bool
	}{
		{"*", "", true}, {"a*c", "abbc", true}, {"a*c", "abcd", false}, {"*b*b*", "abab", true},
		{"h?llo", "hello", true}, {"h?llo", "hllo", false},
		{"h[ae]llo", "hallo", true}, {"h[^a]llo", "hallo", false}, {"[a-c]x", "bx", true}, {`\*`, "*", true},
		{`\*`, "a", false}, {"[", "a", false}, {"", "", true}, {"", "a", false},
		{strings.Repeat("*a", 50) + "b", strings.Repeat("a", 10000), false},
	} {
		if got := keyspace.Match([]byte(c.pattern), []byte(c.text)); got != c.want {
			t.Errorf("Match(%q, %.20q) = %t, want %t", c.pattern, c.text, got, c.want)
		}
	}
}

func TestAuthRequired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "secret")
		connect(t, server).expect("get a; auth secret; get a", "-NOAUTH Authentication required. | +OK | $-1")
		connect(t, server).expect("auth app wrong; auth app secret; get a; reset; get a",
			"-WRONGPASS invalid username-password pair or user is disabled. | +OK | $-1 | +RESET | "+
				"-NOAUTH Authentication required.")
	})
}

// A web page can send HTTP requests to any address that the browser can reach.
func TestConnectionRejectsHTTP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		for _, request := range []string{"POST / HTTP/1.1\r\n", "PUT /a HTTP/1.1\r\nHost: localhost\r\n",
			"OPTIONS * HTTP/1.1\r\nhost: localhost\r\n"} {
			page := connect(t, server)
			if _, err := io.WriteString(page.net, request+"\r\nset a 1\r\n"); err != nil {
				t.Fatal(err)
			}
			_, _ = io.Copy(io.Discard, page.net) // until the server closes the connection
			connect(t, server).expect("exists a", ":0")
		}
	})
}

func TestLongPipelinePreservesOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		var commands, want []string
		for i := range 3000 {
			commands = append(commands, fmt.Sprintf("set k%d %d; get k%d; incr n", i%100, i, i%100))
			want = append(want, fmt.Sprintf("+OK | $%d | %d | :%d", len(fmt.Sprint(i)), i, i+1))
		}
		c.expect(strings.Join(commands, "; "), strings.Join(want, " | "))
	})
}

// numbered concatenates format applied to 0 through n-1.
func numbered(format string, n int) string {
	var all strings.Builder
	for i := range n {
		fmt.Fprintf(&all, format, i)
	}
	return all.String()
}

// encoded returns command as a RESP array, since inline commands are limited to 64 KiB.
func encoded(command string) string {
	var r reply
	r.texts(strings.Fields(command))
	return string(r.buf)
}

func TestTransactionWithThousandsOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := connect(t, start(t, ""))
		c.expect("multi; "+encoded("mset"+numbered(" k%d v", 2000))+"expire k1999 100; exec; dbsize",
			"+OK | +QUEUED | +QUEUED | *2 | +OK | :1 | :2000")
	})
}

func TestOversizedCommandFailsInIsolation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const tooLarge = "-ERR string exceeds maximum allowed size"
		c := connect(t, start(t, ""))
		c.expect(encoded("mset a 1 b "+strings.Repeat("x", 1<<20+1))+"exists a", tooLarge+" | :0")
		c.expect(encoded("set full "+strings.Repeat("x", 1<<20)), "+OK")
		c.expect("multi; set a 1; append full x; exec; exists a", "+OK | +QUEUED | +QUEUED | "+tooLarge+" | :0")
		c.expect("incr a; incr a; append full x; incr a", ":1 | :2 | "+tooLarge+" | :3")
	})
}
