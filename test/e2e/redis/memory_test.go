//go:build e2e

package redis

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit/testcluster"
)

const (
	nodeMemory = 256 << 20
	// largeStrings is the number of strings of 16 MB. Together they exceed the near cache.
	largeStrings = 7
)

// peakSample has the cases that run without -long.
var peakSample = []string{"redis.error_reply", "string.rep", "client|list"}

// collector is a script that collects the results of a function, unless they are small.
const collector = `
local f, s, kept = %s, ('x'):rep(4e6), {}
local function arguments() return %s end
for i = 1, 100 do
	local _, result = pcall(f, arguments())
	if type(result) ~= 'table' and #tostring(result) < 1000 then break end
	kept[i] = result
end`

// argumentLists make Lua functions return much. s is a large string.
var argumentLists = []string{
	`s`, `s, 2`, `s, '.+', '%0%0'`, `{s, s, s}`, `'%s%s', s, s`, `'echo', s`, `'["' .. s .. '"]'`,
}

// TestPeakMemory sends a short request with the largest result, for every command and Lua function, from 1 and from 200
// clients. The node may refuse them, but must stay within its memory.
func TestPeakMemory(t *testing.T) {
	cases, err := os.ReadFile(filepath.Join(testcluster.Root(t), "module/redis/internal/resp/testdata/largest.txt"))
	check(t, err)
	n := startMeasured(t)
	for line := range strings.Lines(string(cases)) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 3)
		kind, name, text := fields[0], fields[1], fields[2]
		if !*long && !slices.Contains(peakSample, name) {
			continue
		}
		t.Run(kind+"/"+name, func(t *testing.T) {
			if kind == "lua" {
				n.measureFunction(t, text)
			} else {
				n.measureCommand(t, text)
			}
		})
	}
}

// Each connection has had a request and a reply that are just too small to count as large.
func TestPeakMemoryOfConnections(t *testing.T) {
	n := startMeasured(t)
	request := fmt.Appendf(nil, "*2\r\n$4\r\nECHO\r\n$60000\r\n%60000s\r\n", "")
	const limit = nodeMemory / (64 << 10)
	for range limit {
		conn, err := net.Dial("tcp", n.Redis)
		check(t, err)
		t.Cleanup(func() { conn.Close() })
		_, err = conn.Write(request)
		check(t, err)
		if got, err := readReply(bufio.NewReader(conn)); err != nil || got.kind != '$' {
			t.Fatalf("ECHO = %.80v, %v, want a string", got, err)
		}
	}
	conn, err := net.Dial("tcp", n.Redis)
	check(t, err)
	defer conn.Close()
	check(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	if got, err := io.ReadAll(conn); !strings.Contains(string(got), "max number of clients") {
		t.Errorf("connection %d received %q, %v, want a refusal", limit+1, got, err)
	}
	n.checkPeak(t, fmt.Sprint(limit, " connections"))
}

// measured is a node whose memory is limited to nodeMemory.
type measured struct{ *testcluster.Node }

func startMeasured(t *testing.T) measured {
	n := measured{testcluster.New(t, 1)[0]}
	n.Start("--store", testcluster.SQLite(t), "--redis", n.Redis, "--memory", fmt.Sprint(nodeMemory),
		"--redis.maxmemory", "0")
	n.WaitReady()
	return n
}

func (n measured) checkPeak(t *testing.T, what string) {
	t.Helper()
	peak := n.PeakMemory()
	t.Logf("%d MiB with %s", peak>>20, what)
	if peak > nodeMemory*5/4 {
		t.Errorf("peak resident memory = %d MiB, want at most 1.25 times %d", peak>>20, nodeMemory>>20)
	}
}

// send sends inline commands on a new connection, reads all replies, and returns their first line.
func (n measured) send(t *testing.T, commands string) string {
	conn, err := net.Dial("tcp", n.Redis)
	if err != nil {
		t.Error(err)
		return ""
	}
	defer conn.Close()
	// Failures show in the reads.
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	_, _ = io.WriteString(conn, commands+"\r\n")
	replies := bufio.NewReader(conn)
	first, err := replies.ReadString('\n')
	if err != nil {
		t.Errorf("%.80s: %v", commands, err)
	}
	_, _ = io.WriteString(conn, "quit\r\n")
	_, _ = io.Copy(io.Discard, replies) // the node may hang up in mid-reply
	return strings.TrimSpace(first)
}

// measure sends the requests of some clients at once.
func (n measured) measure(t *testing.T, clients int, request func(client int) string) {
	replies := make([]string, clients)
	var all sync.WaitGroup
	for i := range clients {
		all.Go(func() { replies[i] = n.send(t, request(i)) })
	}
	all.Wait()
	if i := slices.IndexFunc(replies, malformed.MatchString); i >= 0 {
		t.Errorf("%s = %s, want a valid request", request(i), replies[i])
	}
	n.checkPeak(t, fmt.Sprintf("%d clients: %.50s", clients, replies[0]))
}

var malformed = regexp.MustCompile(`syntax|Protocol|compiling|user_script|wrong number|unknown command|WRONGTYPE`)

func (n measured) measureFunction(t *testing.T, function string) {
	var requests []string
	for _, arguments := range argumentLists {
		requests = append(requests, fmt.Sprintf("eval_ro %q 0", fmt.Sprintf(collector, function, arguments)))
	}
	n.measure(t, 1, func(int) string { return strings.Join(requests, "\r\n") })
	n.measure(t, 200, func(client int) string { return requests[client%len(requests)] })
}

// repeat concatenates text for the numbers in [from, to), each of which replaces #.
func repeat(text string, from, to int) string {
	var all strings.Builder
	for i := from; i < to; i++ {
		all.WriteString(strings.ReplaceAll(text, "#", fmt.Sprintf("%06d", i)))
	}
	return all.String()
}

// measureCommand runs a sample, in which a group in brackets repeats. Each client has its own key "new", and one of the
// large strings as "str".
func (n measured) measureCommand(t *testing.T, sample string) {
	text := regexp.MustCompile(`\[.*\]`).ReplaceAllStringFunc(sample, func(group string) string {
		return repeat(strings.Trim(group, "[]")+" ", 0, largeStrings)
	})
	for _, clients := range []int{1, 200} {
		n.fill(t, text)
		n.measure(t, clients, func(client int) string {
			own, large := fmt.Sprintf(" new%06d", client), fmt.Sprintf(" key:%06d", client%largeStrings)
			return strings.NewReplacer(" new", own, " str", large, ";", "\r\n").Replace(text)
		})
		if strings.Contains(text, " new") {
			n.send(t, "del"+repeat(" new#", 0, clients))
		}
	}
}

// fill brings the values that a request names close to the size limit, unless they still are.
func (n measured) fill(t *testing.T, request string) {
	size := func(command string) int {
		got := n.send(t, command)
		number, err := strconv.Atoi(strings.TrimPrefix(got, ":"))
		if err != nil {
			t.Fatalf("%.80s = %s, want a number", command, got)
		}
		return number
	}
	if strings.Contains(request, " str") || strings.Contains(request, " key:") {
		for i := range largeStrings {
			if size(fmt.Sprintf("strlen key:%06d", i)) < 16e6 {
				size(fmt.Sprintf("setrange key:%06d 16000000 x", i))
			}
		}
	}
	for _, c := range []struct {
		key, count, add string
		members         int
	}{
		{"hash", "hlen", "'hset', KEYS[1], m, 1", 15_000},
		{"tags", "scard", "'sadd', KEYS[1], m", 15_000},
		{"zset", "zcard", "'zadd', KEYS[1], i, m", 7500},
		{"list", "llen", "'rpush', KEYS[1], m", 15_000},
	} {
		if !strings.Contains(request, " "+c.key) || size(c.count+" "+c.key) > c.members*9/10 {
			continue
		}
		const step = 750
		const add = `eval "for i = %d, %d do local m = ('m%%06d'):format(i):rep(143) redis.call(%s) end return 0" 1 %s`
		original := c.key + ":original"
		for i := size(c.count + " " + original); i < c.members; i += step {
			size(fmt.Sprintf(add, i, i+step-1, c.add, original))
		}
		size("copy " + original + " " + c.key + " replace")
	}
}
