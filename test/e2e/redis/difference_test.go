//go:build e2e

package redis

import (
	"bufio"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

var (
	commands = flag.Int("commands", 20_000, "how many random commands TestRepliesMatchRedis sends")
	seed     = flag.Uint64("seed", 1, "the seed of its first stream; each further one has the next number")
)

const (
	perStream      = 500              // commands per stream; each stream starts with empty databases
	maxDifferences = 20               // the test stops after this many
	replyTimeout   = 20 * time.Second // reply timeout
)

// onPurpose lists the intentional differences from Redis, with reasons. Keep it in sync with docs/modules/redis.md.
var onPurpose = []struct {
	reason string
	is     func(command []string, redis, klatch reply) bool
	ends   bool // the data may diverge, so abandon the stream
}{
	{reason: "Redis has no order for large hashes and for keys", is: func(command []string, redis, klatch reply) bool {
		return slices.Contains([]string{"hgetall", "hkeys", "hvals", "hscan", "scan", "keys"}, command[0]) &&
			redis.sorted().equal(klatch.sorted())
	}},
	{reason: "the reply is random", is: func(command []string, redis, klatch reply) bool {
		return slices.Contains([]string{"randomkey", "srandmember"}, command[0]) &&
			redis.kind == klatch.kind && len(redis.parts) == len(klatch.parts)
	}},
	{ends: true, reason: "SPOP removes random members", is: func(command []string, redis, klatch reply) bool {
		return command[0] == "spop" && !redis.sorted().equal(klatch.sorted()) && redis.kind == klatch.kind &&
			redis.kind != '-' && len(redis.parts) == len(klatch.parts)
	}},
	{reason: "sets and scans have no order", is: func(command []string, redis, klatch reply) bool {
		return slices.Contains(strings.Fields("smembers sunion sinter sdiff spop sscan zscan"), command[0]) &&
			redis.sorted().equal(klatch.sorted())
	}},
	{reason: "klatch says that it is another release, and numbers its connections itself",
		is: func(command []string, redis, klatch reply) bool {
			return command[0] == "hello" && len(redis.parts) == len(klatch.parts) && len(redis.parts) > 0
		}},
	{reason: "a made-up cursor has no defined position", is: func(command []string, redis, klatch reply) bool {
		return command[0] == "scan" && len(command) > 1 && command[1] == "-1" && redis.kind == '*' && klatch.kind == '*'
	}},
	{reason: "the interpreter for Lua has other words for its errors", is: func(_ []string, redis, klatch reply) bool {
		both := func(begin string) bool {
			return strings.HasPrefix(redis.text, begin) && strings.HasPrefix(klatch.text, begin)
		}
		return both("ERR user_script:") || both("ERR Error compiling script (new function): user_script")
	}},
	{reason: "the name of an unknown command is in lower case", is: func(_ []string, redis, klatch reply) bool {
		return strings.HasPrefix(klatch.text, "ERR unknown command") && strings.EqualFold(redis.text, klatch.text)
	}},
	{reason: "a deadline is in the year 2255 at the latest", is: func(command []string, redis, klatch reply) bool {
		r, _ := strconv.ParseFloat(redis.text, 64)
		k, _ := strconv.ParseFloat(klatch.text, 64)
		return (strings.HasSuffix(command[0], "ttl") || strings.HasSuffix(command[0], "expiretime")) && r > k &&
			k > 7_000_000_000
	}},
	{reason: "EVAL_RO writes nothing, so it does not store its script", is: func(command []string, _, _ reply) bool {
		return command[0] == "script" && strings.EqualFold(command[1], "exists")
	}},
	{reason: "the error names the unknown command that a script has called",
		is: func(_ []string, redis, klatch reply) bool {
			return strings.Contains(redis.text, "Unknown Redis command called from script") &&
				strings.Contains(klatch.text, "Unknown Redis command called from script: ")
		}},
	{ends: true,
		reason: "a pipeline that meets a conflict runs again, and then knows the scripts of its later commands",
		is: func(command []string, redis, klatch reply) bool {
			return strings.HasPrefix(command[0], "evalsha") && strings.HasPrefix(redis.text, "NOSCRIPT") &&
				!strings.HasPrefix(klatch.text, "NOSCRIPT")
		}},
	{reason: "the pattern ** matches also the empty name", is: func(command []string, _, _ reply) bool {
		return slices.Contains(command[1:], "**")
	}},
	{ends: true, reason: "a watched key that was missing and is missing again has not changed",
		is: func(command []string, redis, klatch reply) bool {
			return command[0] == "exec" && klatch.kind == '*' && (redis.kind == '_' || redis.text == "-1")
		}},
	{reason: "Redis counts a key that has ended until it removes the key",
		is: func(command []string, redis, klatch reply) bool {
			return command[0] == "dbsize" && redis.kind == ':' && klatch.kind == ':' && redis.text > klatch.text
		}},
	{ends: true, reason: "EXEC with arguments is an error, and does not end the transaction",
		is: func(command []string, redis, klatch reply) bool {
			return command[0] == "exec" && len(command) > 1
		}},
	{ends: true,
		reason: "in a transaction, FLUSHDB and FLUSHALL come first",
		is: func(command []string, redis, _ reply) bool {
			return redis.text == "QUEUED" && slices.Contains(wholeDatabase, command[0])
		}},
	{reason: "time passes between the two replies", is: func(command []string, redis, klatch reply) bool {
		r, err1 := strconv.ParseInt(redis.text, 10, 64)
		k, err2 := strconv.ParseInt(klatch.text, 10, 64)
		tolerance := map[string]int64{"ttl": 5, "expiretime": 5, "pttl": 5000, "pexpiretime": 5000}[command[0]]
		return redis.kind == ':' && klatch.kind == ':' && err1 == nil && err2 == nil && r > 0 && k > 0 &&
			max(r-k, k-r) <= tolerance
	}},
}

// wholeDatabase lists the commands that delete all keys.
var wholeDatabase = []string{"flushdb", "flushall"}

// judge reports whether two replies are equal or differ intentionally. ends reports that the stream cannot continue.
func judge(command []string, redis, klatch reply) (same, ends bool) {
	same = redis.equal(klatch)
	command = append([]string{strings.ToLower(command[0])}, command[1:]...)
	for _, d := range onPurpose {
		if (!same || d.ends) && d.is(command, redis, klatch) {
			return true, d.ends
		}
	}
	return same, false
}

// klatch and Redis must reply identically to random commands.
func TestRepliesMatchRedis(t *testing.T) {
	t.Parallel()
	p := pair{startRedis(t), startKlatch(t)}
	t.Logf("-seed %d", *seed)
	began, found, known := time.Now(), 0, map[string]bool{}
	for n := 0; n < *commands; n += perStream {
		current := *seed + uint64(n/perStream)
		steps := stream(rand.New(rand.NewPCG(current, 0)), perStream)
		d := p.run(steps)
		if d == nil {
			continue
		}
		if kind := d.kind(); known[kind] {
			continue
		} else {
			known[kind] = true
		}
		steps, d = p.shorten(steps, d)
		t.Errorf("-seed %d:\n%s%s", current, describe(steps), d)
		if found++; found == maxDifferences {
			t.Fatal("too many differences")
		}
	}
	t.Logf("%d commands in %v", *commands, time.Since(began).Round(time.Millisecond))
}

// pair holds the addresses of the two servers.
type pair struct{ redis, klatch string }

// difference is a mismatch between two replies.
type difference struct {
	index         int // position of the command in the stream
	command       []string
	redis, klatch reply
	err           error // set if a server failed to reply
}

func (d *difference) String() string {
	if d.err != nil {
		return d.err.Error()
	}
	return fmt.Sprintf("  Redis:  %s\n  klatch: %s", d.redis, d.klatch)
}

// kind returns a key that groups differences likely to share a cause.
func (d *difference) kind() string {
	if d.err != nil {
		return d.err.Error()
	}
	return fmt.Sprintf("%s%c%c%.20s", strings.ToLower(d.command[0]), d.redis.kind, d.klatch.kind, d.klatch.text)
}

func describe(steps []step) string {
	var text strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&text, "  client %d:", s.client)
		for _, a := range s.args {
			fmt.Fprintf(&text, " %q", a)
		}
		if !s.last {
			text.WriteString(" (no wait)")
		}
		text.WriteByte('\n')
	}
	return text.String()
}

// shorten shrinks a failing stream by removing commands as long as the replies still differ.
func (p pair) shorten(steps []step, d *difference) ([]step, *difference) {
	steps = steps[:d.index+1]
	for size := len(steps) / 2; size > 0; {
		removed := false
		for at := 0; at+size <= len(steps); {
			fewer := slices.Delete(slices.Clone(steps), at, at+size)
			if still := p.run(fewer); still != nil {
				steps, d, removed = fewer[:still.index+1], still, true
			} else {
				at += size
			}
		}
		if !removed || size > 1 {
			size /= 2
		}
	}
	return steps, d
}

// run sends a stream to both servers and returns the first difference, or nil.
func (p pair) run(steps []step) *difference {
	redis, err := connect(p.redis)
	if err != nil {
		return &difference{err: err}
	}
	defer redis.close()
	klatch, err := connect(p.klatch)
	if err != nil {
		return &difference{err: err}
	}
	defer klatch.close()
	var queued [clients][][]string // the commands since MULTI
	for begin := 0; begin < len(steps); {
		end := begin + 1
		for !steps[end-1].last && end < len(steps) && steps[end].client == steps[begin].client {
			end++
		}
		part := steps[begin:end]
		expected, err := redis.send(part)
		if err != nil {
			return &difference{index: end - 1, err: fmt.Errorf("Redis: %w", err)}
		}
		replies, err := klatch.send(part)
		if err != nil {
			return &difference{index: end - 1, err: fmt.Errorf("klatch: %w", err)}
		}
		for i, s := range part {
			d, ends := compare(s.args, expected[i], replies[i], &queued[s.client])
			if d != nil {
				d.index = end - 1 // the rest of the pipeline may matter too
			}
			if ends {
				return d
			}
		}
		begin = end
	}
	return nil
}

// compare compares the replies to a command. queued holds the commands since MULTI, whose results EXEC returns.
func compare(command []string, redis, klatch reply, queued *[][]string) (d *difference, ends bool) {
	commands, expected, replies := [][]string{command}, []reply{redis}, []reply{klatch}
	switch name := strings.ToLower(command[0]); {
	case redis.text == "QUEUED":
		*queued = append(*queued, command)
	case name == "exec" && redis.kind == '*' && len(redis.parts) == len(klatch.parts) &&
		len(redis.parts) == len(*queued):
		commands, expected, replies, *queued = *queued, redis.parts, klatch.parts, nil
	case name == "exec" || name == "discard" || name == "reset":
		*queued = nil
	}
	for i, c := range commands {
		same, end := judge(c, expected[i], replies[i])
		if !same {
			return &difference{command: c, redis: redis, klatch: klatch}, true
		}
		if end {
			return nil, true
		}
	}
	return nil, false
}

// server holds each client's connection to one server.
type server [clients]connection

type connection struct {
	net     net.Conn
	replies *bufio.Reader
}

// connect opens all client connections and flushes the server.
func connect(address string) (s server, err error) {
	for i := range s {
		if s[i].net, err = net.Dial("tcp", address); err != nil {
			return s, err
		}
		s[i].replies = bufio.NewReader(s[i].net)
	}
	replies, err := s.send([]step{{args: []string{"flushall"}}, {args: []string{"script", "flush"}}})
	for _, a := range replies {
		if a.kind == '-' {
			return s, errors.New(a.text)
		}
	}
	if err == nil {
		_, err = s.send([]step{{client: 1, args: []string{"hello", "3"}}})
	}
	return s, err
}

func (s server) close() {
	for _, c := range s {
		c.net.Close()
	}
}

// send pipelines one client's commands and returns the replies.
func (s server) send(steps []step) ([]reply, error) {
	var text []byte
	for _, each := range steps {
		text = fmt.Appendf(text, "*%d\r\n", len(each.args))
		for _, a := range each.args {
			text = fmt.Appendf(text, "$%d\r\n%s\r\n", len(a), a)
		}
	}
	c := s[steps[0].client]
	_ = c.net.SetDeadline(time.Now().Add(replyTimeout))
	if _, err := c.net.Write(text); err != nil {
		return nil, err
	}
	replies := make([]reply, len(steps))
	for i := range replies {
		var err error
		if replies[i], err = readReply(c.replies); err != nil {
			return nil, err
		}
	}
	return replies, nil
}
