package resp

import (
	"context"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"klatch/internal/testkit/fake"
	"klatch/internal/testkit/growth"
	"klatch/store/memory"
)

// slowServer returns a server on which a store read takes 100 ms for each key, up to a second.
func slowServer(t *testing.T, clientsLeft bool) (*Server, *fake.Store) {
	st := fake.NewStore(memory.New(memory.Options{}))
	t.Cleanup(func() { st.Close() })
	st.Inject(fake.Get, func(op *fake.Op) error {
		return fake.Delay(time.Duration(min(max(len(op.Keys), 1), 10)) * 100 * time.Millisecond)(op)
	})
	server := newBareServer(t, st)
	t.Cleanup(func() { time.Sleep(time.Second) }) // lets an abandoned read finish
	server.peerClosed = func(net.Conn) bool { return clientsLeft }
	return server, st
}

func TestSlowCommandsStopWithoutWriting(t *testing.T) {
	keys := growth.Repeat("key:#", " ", 1500)
	for _, command := range []string{
		"mget " + keys, "watch " + keys, "del " + keys, "sunionstore new " + keys,
		"msetnx " + growth.Repeat("key:# v", " ", 1500),
		"multi; set new v; " + growth.Repeat("incr key:#;", " ", 1500) + " exec",
		"eval redis.call('set','new',1)redis.pcall('mget',unpack(ARGV)) 0 " + keys,
	} {
		for left, limit := range map[bool]time.Duration{true: 2 * probeInterval, false: 2 * commandTimeout} {
			synctest.Test(t, func(t *testing.T) {
				server, st := slowServer(t, left)
				began := time.Now()
				got := converse(server, encode(command))
				if took := time.Since(began); !strings.Contains(got, "-TRYAGAIN") || took > limit+time.Second {
					t.Errorf("%.20s with client gone = %t: %q after %v, want TRYAGAIN after %v",
						command, left, got[max(0, len(got)-80):], took, limit)
				}
				if writes := st.Calls(fake.Put | fake.Transact); writes > 0 {
					t.Errorf("%.20s with client gone = %t: %d store writes, want 0", command, left, writes)
				}
			})
		}
	}
}

// `nc -N` half-closes its connection after the last command, and then reads the replies.
func TestFastCommandsCompleteAfterClientLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, _ := slowServer(t, true)
		got := converse(server, encode(growth.Repeat("multi; incr key:#; exec", "; ", 50)))
		if done := strings.Count(got, ":1"); done != 50 {
			t.Errorf("%d of 50 transactions completed: %q", done, got)
		}
	})
}

// slowReader is a client that takes longer to accept replies than the watchdog takes to cancel a command.
type slowReader struct{ scriptedConn }

func (c *slowReader) Write(p []byte) (int, error) {
	time.Sleep(3 * probeInterval)
	return c.scriptedConn.Write(p)
}

func TestPipelineCompletesForSlowReaderAfterHalfClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, _ := slowServer(t, true)
		converse(server, encode("set big "+strings.Repeat("x", flushBytes/10)))
		input := encode(strings.Repeat("get big; ", 12) + "incr n")
		conn := &slowReader{scriptedConn{input: input, packet: len(input)}}
		newConnection(server, conn).serve()
		if got := conn.output.String(); !strings.HasSuffix(got, "x\r\n:1\r\n") {
			t.Errorf("replies end with %q, want a value and :1", got[max(0, len(got)-80):])
		}
	})
}

// stopAfter is a context that ends after a number of checks.
type stopAfter struct {
	context.Context
	checks int
}

func (s *stopAfter) Err() error {
	if s.checks--; s.checks < 0 {
		return context.Canceled
	}
	return nil
}

// These commands compute for a long time after they have read their keys.
func TestComputingCommandsObserveDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, _ := slowServer(t, false)
		long := strings.Repeat("a", 200)
		converse(server, encode("set "+long+" v; hset h "+long+" v; set s v"))
		for command, checks := range map[string]int{
			"keys *" + long[:50] + "b":            20,
			"scan 0 match *" + long[:50] + "b":    20,
			"hscan h 0 match *" + long[:50] + "b": 20,
		} {
			c := newConnection(server, &scriptedConn{})
			c.ctx, c.reader.buf = &stopAfter{t.Context(), checks}, encode(command)
			if _ = c.process(); string(c.out.buf) != "-"+string(replyOf(errStopped))+"\r\n" {
				t.Errorf("%.20s = %q, want it stopped", command, c.out.buf)
			}
			c.watchdog.stop()
		}
	})
}
