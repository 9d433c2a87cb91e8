package resp

import (
	"fmt"
	"io"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

// sendIgnoringReplies sends a command that has a reply of one line.
func (c *testClient) sendIgnoringReplies(command string) {
	c.t.Helper()
	if _, err := io.WriteString(c.net, command+"\r\n"); err != nil {
		c.t.Fatal(err)
	}
	if _, err := c.replies.ReadString('\n'); err != nil {
		c.t.Fatal(err)
	}
}

func TestUnsupportedCommandsAreCountedAndLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var counter Unsupported
		core, logs := observer.New(zap.WarnLevel)
		c := connect(t, start(t, "pw", func(o *Options) { o.Unsupported, o.Logger = &counter, zap.New(core) }))
		for _, command := range []string{
			"geoadd unauthenticated", "sentinel unauthenticated", "auth pw",
			"XADD secret", "xadd secret", "multi", "xadd secret", "discard", "CLIENT Kill secret", "sess:secret",
			`eval "return redis.pcall('XADD','secret')" 0`, `eval "return redis.pcall('object','freq','secret')" 0`,
			`eval "return redis.pcall('config','get','secret')" 0`,
			"config set timeout 0", "config set timeout 1",
			"get", "client setname", "command docs", "client maint_notifications on", "cluster nodes",
		} {
			c.sendIgnoringReplies(command)
		}
		want := map[string]uint64{
			"xadd": 4, "client|kill": 1, "other": 1, "object|freq": 1, "config in a script": 1, "config|set": 1,
		}
		if got := counter.Counts(); !maps.Equal(got, want) {
			t.Errorf("Counts() = %v, want %v", got, want)
		}
		if got := fmt.Sprint(logs.All()); logs.Len() != len(want) || strings.Contains(got, "secret") {
			t.Errorf("log = %s, want %d lines without arguments", got, len(want))
		}

		for i := range 26 * 26 {
			c.sendIgnoringReplies(fmt.Sprintf("x%c%c", 'a'+i/26, 'a'+i%26))
		}
		if names := len(counter.Counts()); names > 65 || logs.Len() != names {
			t.Errorf("got %d names and %d log lines, want the same number, at most 65", names, logs.Len())
		}
	})
}

func TestOmittedCommandsFailAsUnsupported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const prefix = "-ERR unsupported command: klatch does not implement "
		var counter Unsupported
		c := connect(t, start(t, "", func(o *Options) { o.Unsupported = &counter }))
		want := map[string]uint64{}
		for _, name := range omitted {
			name = strings.ToUpper(name)
			c.expect(name+" k", prefix+name)
			c.expect("multi; set k v; "+name+" k; exec; exists k",
				"+OK | +QUEUED | "+prefix+name+" | -"+string(errAborted)+" | :0")
			c.expect(`eval "return redis.pcall('`+name+`','k')" 0`, prefix+name)
			want[strings.ToLower(name)] = 3
		}

		c.expect("zrange k - + bylex", prefix+"ZRANGE BYLEX")
		c.expect("client tracking on bcast", prefix+"CLIENT TRACKING BCAST")
		want["zrange|bylex"], want["client|tracking-bcast"] = 1, 1
		if got := counter.Counts(); !maps.Equal(got, want) {
			t.Errorf("Counts() = %v, want %v", got, want)
		}
	})
}
