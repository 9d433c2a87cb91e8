//go:build e2e

package redis

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcert"
	"klatch/internal/testkit/testcluster"
)

// runImport runs klatch redis import and returns its output, without the progress lines of a slow run.
func runImport(t *testing.T, args ...string) string {
	t.Helper()
	command := exec.Command(testcluster.Binary(t, "klatch"), append([]string{"redis", "import"}, args...)...)
	command.Env = append(command.Environ(), "REDISCLI_AUTH=secret word")
	printed, err := command.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, printed)
	}
	return regexp.MustCompile(`(?m)^\d+ of \d+ keys read\n`).ReplaceAllString(string(printed), "")
}

func dial(t *testing.T, address string, options ...redis.DialOption) redis.Conn {
	t.Helper()
	c, err := redis.Dial("tcp", address, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// do runs a command. Its arguments must not contain spaces.
func do(t *testing.T, c redis.Conn, format string, args ...any) any {
	t.Helper()
	words := redis.Args{}.AddFlat(strings.Fields(fmt.Sprintf(format, args...)))
	result, err := c.Do(words[0].(string), words[1:]...)
	if err != nil {
		t.Fatalf("%v: %v", words, err)
	}
	return result
}

// fill is a script that creates strings and hashes, half of them with a TTL.
const fill = `for i = 0, ARGV[1]-1 do
	if i % 4 < 2 then redis.call('set', 'key:'..i, 'text'..i) else redis.call('hset', 'key:'..i, 'a', i, 'b', 2*i) end
	if i % 2 == 1 then redis.call('expire', 'key:'..i, 1000+i) end
end`

// stored is a key's value and TTL on a server.
type stored struct {
	value string
	ttl   time.Duration
}

// readAll reads the keys created by fill.
func readAll(t *testing.T, c redis.Conn, keys int) []stored {
	t.Helper()
	for i := range keys {
		key := fmt.Sprintf("key:%d", i)
		err := errors.Join(c.Send(map[bool]string{true: "GET", false: "HGETALL"}[i%4 < 2], key), c.Send("PTTL", key))
		if err != nil {
			t.Fatal(err)
		}
	}
	replies, err := redis.Values(c.Do(""))
	if err != nil {
		t.Fatal(err)
	}
	all := make([]stored, keys)
	for i := range all {
		all[i] = stored{fmt.Sprintf("%s", replies[2*i]), time.Duration(replies[2*i+1].(int64)) * time.Millisecond}
	}
	return all
}

// klatch redis import copies strings and hashes with their TTLs. A second run changes nothing.
func TestImportFromRedis(t *testing.T) {
	t.Parallel()
	const keys = 5000
	const maxDrift = 30 * time.Second // between TTLs that are read at different times
	from, to := startRedis(t, "--requirepass", "secret word"), startKlatch(t)
	source, target := dial(t, from, redis.DialPassword("secret word"), redis.DialDatabase(2)),
		dial(t, to, redis.DialDatabase(2))
	if _, err := source.Do("EVAL", fill, 0, keys); err != nil {
		t.Fatal(err)
	}
	do(t, source, "XADD stream1 * a b")
	do(t, source, "XADD stream2 * a b")
	do(t, source, "SETRANGE large %d x", 16<<20)
	do(t, source, "HSET taken a redis b redis")
	do(t, target, "HSET taken a klatch")

	printed := runImport(t, from+"/2", "--to", to)
	for _, want := range []string{
		"5000 keys copied", "1 keys were in klatch already", "2 left out: klatch has no type stream",
		"1 left out: larger",
	} {
		if !strings.Contains(printed, want) {
			t.Errorf("%q is missing in %s", want, printed)
		}
	}
	expected, got := readAll(t, source, keys), readAll(t, target, keys)
	for i, e := range expected {
		if g := got[i]; g.value != e.value || max(g.ttl-e.ttl, e.ttl-g.ttl) > maxDrift || (g.ttl < 0) != (e.ttl < 0) {
			t.Fatalf("key %d is %v in Redis and %v in klatch", i, e, g)
		}
	}

	do(t, target, "SET key:0 changed")
	if printed = runImport(t, "redis://:secret%20word@"+from+"/2", "--to", to); !strings.Contains(printed,
		"0 keys copied\n5001 keys were in klatch already") {
		t.Errorf("the second run printed %s", printed)
	}
	if got := fmt.Sprintf("%s %s",
		do(t, target, "GET key:0"), do(t, target, "HGETALL taken")); got != "changed [a klatch]" {
		t.Errorf("after the second run: %s", got)
	}

	if printed = runImport(t, from+"/2", "--to", to, "--replace"); !strings.Contains(printed, "5001 keys copied\n") {
		t.Errorf("with --replace: %s", printed)
	}
	if got := fmt.Sprintf("%s %s",
		do(t, target, "GET key:0"), do(t, target, "HGETALL taken")); got != "text0 [a redis b redis]" {
		t.Errorf("after --replace: %s", got)
	}
}

func TestImportFailsIfKeysAreEvicted(t *testing.T) {
	t.Parallel()
	from, to := startRedis(t), startKlatch(t, "--redis.maxmemory", "1MiB", "--redis.maxmemory-policy", "allkeys-lru")
	source := dial(t, from)
	for i := range 1000 {
		do(t, source, "SETRANGE key:%d 4000 x", i)
	}
	printed, err := exec.Command(testcluster.Binary(t, "klatch"), "redis", "import", from, "--to", to).CombinedOutput()
	if want := "raise redis.maxmemory"; err == nil || !strings.Contains(string(printed), want) {
		t.Errorf("import = %v, %s, want a failure with %q", err, printed, want)
	}
}

// klatch redis import copies small and large sets, sorted sets and lists.
func TestImportCollections(t *testing.T) {
	t.Parallel()
	from, to := startRedis(t, "--requirepass", "secret word"), startKlatch(t)
	source, target := dial(t, from, redis.DialPassword("secret word")), dial(t, to)
	const fill = `for i = 1, ARGV[1] do
		redis.call('sadd', 'set'..ARGV[1], 'm'..i)
		redis.call('zadd', 'zset'..ARGV[1], i == 2 and '-inf' or i % 100 / 7, 'm'..i)
		redis.call('lpush', 'list'..ARGV[1], i % 100)
	end
	redis.call('expire', 'zset'..ARGV[1], 1000)`
	sizes := []int{3, 3000}
	for _, n := range sizes {
		if _, err := source.Do("EVAL", fill, 0, n); err != nil {
			t.Fatal(err)
		}
	}
	if printed := runImport(t, from, "--to", to); printed != "6 keys copied\n" {
		t.Errorf("import output = %q, want 6 keys copied", printed)
	}
	for _, n := range sizes {
		for _, read := range []string{"ZUNION 1 set%d", "ZRANGE zset%d 0 -1 WITHSCORES", "LRANGE list%d 0 -1"} {
			got, want := fmt.Sprintf("%s", do(t, target, read, n)), fmt.Sprintf("%s", do(t, source, read, n))
			if got != want {
				t.Errorf("%s = %.300s, want %.300s", fmt.Sprintf(read, n), got, want)
			}
		}
		if ttl := do(t, target, "TTL zset%d", n).(int64); ttl <= 0 || ttl > 1000 {
			t.Errorf("TTL zset%d = %d, want up to 1000", n, ttl)
		}
	}
}

// The source may require TLS and a username, and the node a token.
func TestImportWithTLSAndAToken(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	authority := testcert.New(t)
	authority.Issue(t, file("cert"), file("key"), time.Now().Add(time.Hour), "redis", "localhost")
	token, err := exec.Command(testcluster.Binary(t, "klatch"), "token", "new", "shop", "--scope", "write",
		"--append-to", file("tokens")).Output()
	if err := errors.Join(err, os.WriteFile(file("token"), token, 0o600)); err != nil {
		t.Fatal(err)
	}
	secure := testkit.ReserveAddress(t)
	_, port, _ := net.SplitHostPort(secure)
	from := startRedis(t, "--tls-port", port, "--tls-cert-file", file("cert"), "--tls-key-file", file("key"),
		"--tls-ca-cert-file", authority.File,
		"--tls-auth-clients", "no", "--user", "app", "on", ">secret", "~*", "+@all")
	to := startKlatch(t, "--api-tokens", file("tokens"))
	do(t, dial(t, from), "SET a 1")
	printed := runImport(t, "rediss://app:secret@localhost:"+port, "--ca-file", authority.File, "--to", to,
		"--token-file", file("token"))
	if printed != "1 keys copied\n" {
		t.Errorf("import output = %q, want 1 key copied", printed)
	}
}
