//go:build e2e

package redis

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

const suiteTimeout = 5 * time.Minute

// suite is a test suite of Redis or of a client library.
type suite struct {
	name    string
	command func(t *testing.T, port string) *exec.Cmd
	// These regular expressions match lines of the output. The first three capture the name of a test.
	passed, failed, skipped, finished string
}

// blocking matches the tests that would wait forever for a client to block.
const blocking = `B(L|R|Z)M?(POP|MOVE)|[Bb]lock|BLOCK`

// omitted matches the tests of commands that klatch rejects as unsupported.
const omitted = `SORT|[GS]ETBIT|LCS|cmsgpack|HRANDFIELD|SINTERCARD|LINSERT|LPOS|LMOVE|RPOPLPUSH|[LZ]MPOP|` +
	`Z(UNION|INTER|DIFF|RANGESTORE|RANDMEMBER)|LEX`

var suites = []suite{
	phpredisSuite,
	redisSuite("expire"),
	redisSuite("multi", omitted),
	redisSuite("type/string", omitted),
	redisSuite("type/incr"),
	redisSuite("type/hash", omitted),
}

var longSuites = []suite{
	redisSuite("type/set", omitted),
	redisSuite("type/zset", blocking, omitted),
	redisSuite("type/list", blocking, omitted),
	redisSuite("keyspace"),
	redisSuite("scan"),
	redisSuite("protocol"),
	redisSuite("scripting", omitted),
	// The skipped tests would wait forever: for CLIENT REPLY, or for events other than del, expired and set.
	redisSuite("pubsub", "CLIENT REPLY",
		"Keyspace notifications: (we receive|we can|we are|general|.* events test|new key)"),
	redisSuite("quit"),
	redisSuite("other"),
	djangoSuite,
	goSuite("github.com/alexedwards/scs/redisstore", "v0.0.0-20251002162104-209de6e426de"),
	goSuite("github.com/boj/redistore", "v1.4.1"),
	goSuite("github.com/bsm/redislock", "v0.9.4"),
}

// The failures of each suite must be those in testdata/suites.txt.
func TestUpstreamSuites(t *testing.T) {
	t.Parallel()
	selected := suites
	if *long {
		selected = slices.Concat(suites, longSuites)
	}
	for _, s := range selected {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			first := s.unexpected(t, s.run(t))
			if len(first) == 0 {
				return
			}
			t.Logf("repeating the suite, because some of its tests depend on timing: %q", first)
			for _, result := range s.unexpected(t, s.run(t)) {
				if slices.Contains(first, result) {
					t.Error(result)
				}
			}
		})
	}
}

// run runs the suite against a new node, and returns its output.
func (s suite) run(t *testing.T) string {
	address := startKlatch(t, "--redis.maxmemory", "0")
	process := testcluster.Start(t, s.command(t, testcluster.Port(address)))
	select {
	case <-process.Done(): // expected failures make the exit status useless
	case <-time.After(suiteTimeout):
		t.Fatalf("the suite did not finish within %s", suiteTimeout)
	}
	return process.Log()
}

// unexpected describes the results that differ from testdata/suites.txt.
func (s suite) unexpected(t *testing.T, output string) (results []string) {
	list, err := os.ReadFile("testdata/suites.txt")
	check(t, err)
	mustFail := findLines(string(list), s.name+`: (.*)`)
	mayFail := findLines(string(list), s.name+`\??: (.*)`)
	passed := findLines(output, s.passed)
	failed := findLines(output, s.failed)
	t.Logf("%d passed, %d failed, %d skipped", len(passed), len(failed), len(findLines(output, s.skipped)))

	if len(passed) == 0 || len(findLines(output, s.finished)) == 0 {
		t.Fatal("the suite ended early")
	}
	for _, name := range failed {
		if !slices.Contains(mayFail, name) {
			results = append(results, "fails: "+name)
		}
	}
	for _, name := range mustFail {
		if slices.Contains(passed, name) && !slices.Contains(failed, name) { // names are not unique
			results = append(results, "passes, but is in suites.txt: "+name)
		}
	}
	return results
}

// findLines returns the last submatch of each line that matches pattern as a whole.
func findLines(text, pattern string) (found []string) {
	for _, match := range regexp.MustCompile("(?m)^"+pattern+"$").FindAllStringSubmatch(text, -1) {
		found = append(found, match[len(match)-1])
	}
	return found
}

// redisSuite returns a file of Redis's own tests, without those that match a regular expression in skip.
func redisSuite(unit string, skip ...string) suite {
	return suite{
		name:     filepath.Base(unit),
		passed:   `\[ok\]: (.*) \(\d+ ms\)`,
		failed:   `\[err\]: (.*?)(?: in tests/unit.*)?`,
		skipped:  `\[(?:ignore|skip)\]: (.*)`,
		finished: ` *The End`,
		command: func(t *testing.T, port string) *exec.Cmd {
			const runnerPorts = 32 // the runner listens on one of these, below its base port
			cmd := exec.Command("tclsh", "tests/test_helper.tcl", "--host", "127.0.0.1", "--port", port,
				"--baseport", fmt.Sprint(testkit.ReservePorts(t, runnerPorts)+runnerPorts),
				"--ignore-encoding", "--ignore-digest", "--durable", "--single", "unit/"+unit,
				"--tags", "-needs:repl -needs:debug -needs:config-maxmemory -needs:config-resetstat -needs:save "+
					"-needs:reset -needs:pfdebug -slow")
			for _, pattern := range skip {
				cmd.Args = append(cmd.Args, "--skiptest", "/"+pattern)
			}
			cmd.Dir = t.TempDir()
			cmd.Env = append(cmd.Environ(), "TERM=dumb") // no colors
			copyRedisTests(t, filepath.Join(cmd.Dir, "tests"))
			return cmd
		},
	}
}

// copyRedisTests copies Redis's tests to dir, and adapts their runner to klatch.
func copyRedisTests(t *testing.T, dir string) {
	check(t, os.CopyFS(dir, os.DirFS(testcluster.Binary(t, "redis-suites/redis/tests"))))
	// klatch has no functions. The runner flushes them before each file, and repeats the tests of scripts with them.
	edit(t, dir+"/support/server.tcl", `r function flush$`, `catch {$0}`)
	edit(t, dir+"/unit/scripting.tcl", `^foreach is_eval \{0 1\}`, `foreach is_eval {1}`)
	// CONFIG SET mostly selects Redis's in-memory encodings, which are irrelevant here.
	edit(t, dir+"/support/server.tcl", `r config set \$param \$val$`, `catch {$0}`)
	edit(t, dir+"/test_helper.tcl", `\[srv \$level "client"\] \{\*\}\$args$`,
		`if {[string match -nocase "config set *" $$args]} {catch {$0}} else {$0}`)
}

var phpredisSuite = suite{
	name:     "phpredis",
	passed:   `(test\w+) *\[PASSED\]`,
	failed:   `(test\w+) *\[FAILED\]`,
	skipped:  `(test\w+) *\[SKIPPED\]`,
	finished: `(?:All tests passed|Assertion failed|Uncaught).*`,
	command: func(t *testing.T, port string) *exec.Cmd {
		cmd := exec.Command("php", "-d", "error_reporting=0", "TestRedis.php", "--nocolors", "--class", "Redis",
			"--host", "127.0.0.1", "--port", port, "--test", "testSession_")
		cmd.Dir = t.TempDir()
		cmd.Env = append(cmd.Environ(), "TEST_PHP_ARGS=-d display_errors=0")
		check(t, os.CopyFS(cmd.Dir, os.DirFS(testcluster.Binary(t, "redis-suites/php-redis/redis-5.3.7/tests"))))
		edit(t, cmd.Dir+"/TestRedis.php", `^error_reporting\(.*`, `error_reporting(E_ALL & ~E_DEPRECATED);`)
		return cmd
	},
}

const djangoSettings = `from test_sqlite import *
CACHES = {"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": "redis://127.0.0.1:%s"}}
`

var djangoSuite = suite{
	name:     "django",
	passed:   `(.*) \.\.\. ok`,
	failed:   `(.*) \.\.\. (?:FAIL|ERROR)`,
	skipped:  `(.*) \.\.\. skipped.*`,
	finished: `Ran .*`,
	command: func(t *testing.T, port string) *exec.Cmd {
		source := testcluster.Binary(t, "redis-suites/python-django")
		dir := t.TempDir()
		check(t, os.WriteFile(dir+"/klatch_settings.py", fmt.Appendf(nil, djangoSettings, port), 0o600))
		cmd := exec.Command("/usr/bin/python3", "runtests.py", "-v", "2", "--parallel=1", "--settings=klatch_settings",
			"cache.tests.RedisCacheTests")
		cmd.Dir = filepath.Join(source, "tests")
		cmd.Env = append(cmd.Environ(), "PYTHONPATH="+dir+":"+source)
		return cmd
	},
}

// goSuite returns the tests of a Go module.
func goSuite(module, version string) suite {
	return suite{
		name:     filepath.Base(module),
		passed:   `--- PASS: (\S+) .*`,
		failed:   `--- FAIL: (\S+) .*`,
		skipped:  `--- SKIP: (\S+) .*`,
		finished: `(?:PASS|FAIL)`,
		command: func(t *testing.T, port string) *exec.Cmd {
			dir := t.TempDir()
			download := exec.Command("go", "-C", dir, "mod", "download", "-json", module+"@"+version)
			var source struct{ Dir string }
			check(t, json.Unmarshal([]byte(testcluster.Output(t, download)), &source))
			check(t, os.CopyFS(dir, os.DirFS(source.Dir)))
			files, err := filepath.Glob(dir + "/*_test.go")
			check(t, err)
			for _, file := range files {
				edit(t, file, ":6379", ":"+port)
			}
			cmd := exec.Command("go", "-C", dir, "test", "-mod=mod", "-count=1", "-run=^Test", "-v")
			cmd.Env = append(cmd.Environ(), "SCS_REDIS_TEST_DSN=127.0.0.1:"+port, "REDIS_PORT="+port)
			return cmd
		},
	}
}

// edit replaces the matches of a regular expression in a file. The anchors ^ and $ apply to each line.
func edit(t *testing.T, file, pattern, replacement string) {
	text, err := os.ReadFile(file)
	check(t, err)
	text = regexp.MustCompile("(?m)"+pattern).ReplaceAll(text, []byte(replacement))
	check(t, os.WriteFile(file, text, 0o600))
}
