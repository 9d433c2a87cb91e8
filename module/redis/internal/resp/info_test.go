package resp

import (
	"io"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/record/quota"
	"klatch/internal/tenant"
)

// expectInfo checks that INFO has each of the lines, which are separated by spaces.
func (c *testClient) expectInfo(lines string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, "info\r\n"); err != nil {
		c.t.Fatal(err)
	}
	header, _ := c.replies.ReadString('\n')
	size, _ := strconv.Atoi(strings.Trim(header, "$\r\n"))
	text := make([]byte, size+2)
	if _, err := io.ReadFull(c.replies, text); err != nil {
		c.t.Fatal(err)
	}
	for line := range strings.FieldsSeq(lines) {
		if !strings.Contains(string(text), "\r\n"+line+"\r\n") {
			c.t.Errorf("INFO = %q, want the line %q", text, line)
		}
	}
}

func TestInfoCountsHitsAndMisses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counts Counts
		c := connect(t, start(t, "", newTestTopology().attach, func(o *Options) {
			o.Tenant = func(string) (*Counts, *tenant.Limiter) { return &counts, nil }
		}))
		c.expect("incr a; hset h f v", ":1 | :1")
		c.expect("get a", "$1 | 1")
		c.expect("get a; get b; get b", "$1 | 1 | $-1 | $-1")
		c.expect("get a; get b; get b", "$1 | 1 | $-1 | $-1") // as a batch, now that b is cached
		c.expect(`mget a b; hget h f; eval "return redis.call('get','b')" 0`, "*2 | $1 | 1 | $-1 | $1 | v | $-1")
		c.expectInfo("keyspace_hits:5 keyspace_misses:6 total_commands_processed:12 run_id:b")
		counts.Shared = true
		c.expectInfo("keyspace_hits:0 total_commands_processed:0")
	})
}

func TestInfoReportsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := withQuota(t, quota.AllKeysLRU)
		c.expect("select 2; set a 1; set b 1; select 0", "+OK | +OK | +OK | +OK")
		time.Sleep(30 * time.Second)
		c.expectInfo("evicted_keys:0")
		synctest.Wait()
		c.expectInfo("db2:keys=2,expires=0,avg_ttl=0")
	})
}

func TestHumanBytes(t *testing.T) {
	for n, want := range map[int64]string{1023: "1023B", 1536: "1.50K", 512 << 20: "512.00M", 1<<63 - 1: "8.00E"} {
		if got := humanBytes(n); got != want {
			t.Errorf("humanBytes(%d) = %q, want %q", n, got, want)
		}
	}
}

// StackExchange.Redis sends SENTINEL MASTERS and INFO to every server, and believes redis_mode.
func TestInfoModeFollowsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := start(t, "", newTestTopology().attach)
		masters := "*1 | " + masterReply("mymaster", "master")
		for _, handshake := range []struct{ commands, replies, mode string }{
			{"ping", "+PONG", "standalone"},
			{"client setname x; sentinel masters", "+OK | " + masters, "standalone"},
			{"config get none; sentinel masters", "*0 | " + masters, "standalone"},
			{"sentinel masters", masters, "sentinel"},
		} {
			c := connect(t, server)
			c.expect(handshake.commands, handshake.replies)
			c.expectInfo("redis_mode:" + handshake.mode)
		}
	})
}
