package resp

import (
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record"
	"klatch/internal/testkit/fake"
	"klatch/module/redis/internal/keyspace"
	"klatch/store/memory"
)

// secretCommands contain "secret" wherever a client might put a session ID or private data. logged is their redacted
// form in MONITOR and SLOWLOG.
var secretCommands = []struct{ command, reply, logged string }{
	{"set sess:secretname secretvalue", "+OK", "set " + hidden("sess:secretname") + " (1 more arguments)"},
	{"set secretname secretvalue", "+OK", "set " + hidden("secretname") + " (1 more arguments)"},
	{"hset h:secretname secretfield secretvalue", ":1", "hset " + hidden("h:secretname") + " (2 more arguments)"},
	{`eval "return redis.call('set',KEYS[1],'secretvalue')" 1 secretkey`, "+OK", "eval (2 more arguments)"},
}

func hidden(key string) string { return keyspace.Hidden([]byte(key)) }

func TestSlowlogShowsNoSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := fake.NewStore(memory.New(memory.Options{}))
		s.Inject(fake.Put|fake.Transact, fake.Delay(slow))
		t.Cleanup(func() { s.Close() })
		engine := record.New(record.Options{Store: s, Publisher: fake.Publisher{}, Writer: 1})
		values, err := keyspace.New(keyspace.Options{Records: engine, Tenant: "t"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(values.Close)
		c := connect(t, start(t, "", func(o *Options) { o.Values = values }))
		c.expect("get fast; slowlog len", "$-1 | :0")
		for _, tt := range secretCommands {
			c.expect(tt.command, tt.reply)
			c.expect("slowlog len; slowlog get", ":1 | *1 | *6")
			var words []string
			for c.replies.Buffered() > 0 {
				if line, _ := c.replies.ReadString('\n'); !strings.ContainsAny(line[:1], ":*$") {
					words = append(words, strings.TrimSpace(line))
				}
			}
			if got := strings.Join(words, " "); strings.Contains(got, "secret") || !strings.HasPrefix(got, tt.logged) {
				t.Errorf("SLOWLOG GET after %s = %q, want %q and no secret", tt.command, got, tt.logged)
			}
			c.expect("slowlog reset; slowlog len", "+OK | :0")
		}
	})
}

// With a slow store, every write is added to the log.
func TestSlowlogReusesItsList(t *testing.T) {
	var log slowlog
	conn, other := net.Pipe()
	defer conn.Close()
	defer other.Close()
	add := func() { log.add(time.Now().Add(-slow), &connection{net: conn}, request{command: commands["ping"]}) }
	for range maxSlow {
		add()
	}
	list := &log.entries[0]
	add()
	if n, newest := len(log.entries), log.entries[0].id; n != maxSlow || newest != maxSlow+1 {
		t.Errorf("got %d entries, newest %d, want %d, newest %d", n, newest, maxSlow, maxSlow+1)
	}
	if &log.entries[0] != list {
		t.Error("add allocated a new list for a full log")
	}
}

func TestMonitorShowsNoSecrets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		c, monitor := connect(t, server), connect(t, server)
		monitor.expect("monitor", "+OK")
		for _, tt := range secretCommands {
			c.expect(tt.command, tt.reply)
			got, err := monitor.replies.ReadString('\n')
			if err != nil || strings.Contains(got, "secret") || !strings.Contains(got, tt.logged) {
				t.Errorf("MONITOR after %s = %q, %v; want %q and no secret", tt.command, got, err, tt.logged)
			}
		}
		monitor.expect("ping", "+PONG")
	})
}

func TestMonitorMissesNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "")
		c, monitor := connect(t, server), connect(t, server)
		monitor.expect("monitor", "+OK")
		const commands = 3000
		for range commands {
			c.expect("exists k", ":0")
		}
		for i := range commands {
			if _, err := monitor.replies.ReadString('\n'); err != nil {
				t.Fatalf("reading line %d of %d: %v", i, commands, err)
			}
		}
		monitor.expect("reset", "+RESET")
		c.expect("exists k", ":0")
		monitor.expect("ping", "+PONG")
	})
}
