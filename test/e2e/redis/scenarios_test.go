//go:build e2e

package redis

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"klatch/internal/testkit"
	"klatch/internal/testkit/testcluster"
)

// A scenario is a program in test/redis/apps/scenarios that uses a library as an application would. For each line
// "ID A B" on its standard input it runs one round, and prints one line: "ok", or what went wrong. ID is a prefix for
// the round's keys. A and B are ports that lead to different nodes, so that one reads what the other has written.
// $SENTINELS lists the Sentinel ports.
type scenario struct {
	name, command string
	long          bool // runs only with -long; may need make tools ALL=1
}

var scenarios = []scenario{
	{"Laravel, phpredis", "php scenarios.php laravel phpredis", false},
	{"Laravel, Predis", "php scenarios.php laravel predis", false},
	{"Symfony cache, phpredis", "php scenarios.php symfony_cache phpredis", false},
	{"Symfony cache, Predis", "php scenarios.php symfony_cache predis", false},
	{"Symfony lock and limiter, phpredis", "php scenarios.php symfony_lock phpredis", false},
	{"Symfony lock and limiter, Predis", "php scenarios.php symfony_lock predis", false},
	{"Symfony semaphore, phpredis", "php scenarios.php symfony_semaphore phpredis", false},
	{"Symfony semaphore, Predis", "php scenarios.php symfony_semaphore predis", false},
	{"phpredis scan loop", "php scenarios.php scan phpredis", false},
	{"socket.io", "node scenarios.mjs socketio", false},
	{"node-redis with its cache", "node scenarios.mjs tracking", false},
	{"rueidis", "./scenarios tracking", false},
	{"rueidisaside", "./scenarios aside", false},
	{"redis-py, Sentinel", "/usr/bin/python3 scenarios.py sentinel", false},
	{"ioredis, Sentinel", "node scenarios.mjs sentinel", false},

	{"WordPress group flush (replay)", "php scenarios.php wordpress phpredis", false},
	{"Laravel 10 tags (replay)", "/usr/bin/python3 replays.py laravel", false},

	{"Rails cache store", "/usr/bin/ruby scenarios.rb", true},
	{"django-cacheops", "/usr/bin/python3 scenarios.py cacheops", true},
	{"limits", "/usr/bin/python3 scenarios.py limits", true},
	{"rate-limiter-flexible", "node scenarios.mjs limiter", true},
	{"redis-semaphore", "node scenarios.mjs semaphore", true},
}

var only = flag.String("only", "", "a regular expression that selects the scenarios of TestRedisScenarios")

// maxWait bounds a round, and the recovery from a kill. It is generous because test machines may be slow.
const maxWait = 60 * time.Second

// connectionLost matches how the libraries report a broken connection.
var connectionLost = regexp.MustCompile(`(?i)connection (closed|lost|refused|reset)|went away|read error on conn|` +
	`socket error on read|error while (reading|writing)|broken pipe|\bEOF\b`)

// storeFailover matches the errors of a node whose embedded store has lost its leader. Symfony omits the reason
// if a pipelined write fails.
var storeFailover = regexp.MustCompile(`store unavailable|Failed to save key`)

// TestRedisScenarios runs all scenarios at once: against Redis as the control, and against three nodes, of which one
// is killed. Only rounds that end after the kill may fail, and never with a wrong result.
//
// The test is not parallel, because nodes that are starved of CPU time shed load.
func TestRedisScenarios(t *testing.T) { runScenarios(t, scenarios, connectionLost) }

// runScenarios implements TestRedisScenarios. interrupted matches the results that a kill may cause.
func runScenarios(t *testing.T, list []scenario, interrupted *regexp.Regexp) {
	t.Run("Redis", func(t *testing.T) {
		address, sentinel := startRedis(t), testkit.ReserveAddress(t)
		config := writeFile(t, "bind 127.0.0.1\nport %s\nsentinel monitor mymaster 127.0.0.1 %s 1\n",
			testcluster.Port(sentinel), testcluster.Port(address))
		testcluster.Start(t, exec.Command("redis-server", config, "--sentinel")).WaitListening(sentinel)
		// Some scenarios keep a client for each port, so Redis needs two as well.
		programs := startScenarios(t, list, startProxy(t, []string{address}, []string{address}), []string{sentinel})
		each(programs, (*program).pass)
	})
	stores := []string{"sqlite", "cluster"}
	if !*long {
		stores = stores[:1]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			cluster, addresses := startCluster(t, store)
			// The first node will be killed. It serves one of the two ports, and is the Sentinels' master.
			programs := startScenarios(t, list, startProxy(t, addresses[:2], addresses[2:]), addresses)
			each(programs, (*program).pass)

			tolerated := interrupted
			if store == "cluster" {
				tolerated = regexp.MustCompile(interrupted.String() + "|" + storeFailover.String())
			}
			killed := make(chan struct{})
			var running, finished sync.WaitGroup
			running.Add(len(programs))
			finished.Go(func() { each(programs, func(p *program) { p.survive(running.Done, killed, tolerated) }) })
			running.Wait()
			close(killed)
			cluster[0].Kill()
			finished.Wait()
			for _, p := range programs {
				t.Logf("%s: %d rounds of at most %v, interrupted by %q", p.name, p.rounds, p.slowest, p.interruptions)
			}
		})
	}
}

// program is a running scenario.
type program struct {
	scenario
	index         int
	t             *testing.T
	ports         []string
	input         io.Writer
	output        *os.File
	results       *bufio.Reader
	rounds        int
	slowest       time.Duration
	interruptions []string
	failed        bool
}

func each(programs []*program, f func(*program)) {
	var all sync.WaitGroup
	for _, p := range programs {
		all.Go(func() { f(p) })
	}
	all.Wait()
}

// round runs one round and returns its result. The ports swap roles in every round.
func (p *program) round() string {
	p.rounds++
	defer func(start time.Time) { p.slowest = max(p.slowest, time.Since(start).Round(time.Millisecond)) }(time.Now())
	id := fmt.Sprintf("s%dr%dx", p.index, p.rounds)
	_, err := fmt.Fprintln(p.input, id, p.ports[p.rounds%2], p.ports[1-p.rounds%2])
	if err == nil {
		err = p.output.SetReadDeadline(time.Now().Add(maxWait))
	}
	result := ""
	if err == nil {
		result, err = p.results.ReadString('\n')
	}
	if err != nil {
		return fmt.Sprintf("the program has exited or hangs (timeout: %t)", os.IsTimeout(err))
	}
	return strings.TrimSpace(result)
}

func (p *program) fail(result string) {
	p.failed = true
	p.t.Errorf("%s, round %d: %s", p.name, p.rounds, result)
}

// pass runs a round in each direction. Both must succeed.
func (p *program) pass() {
	for i := 0; i < 2 && !p.failed; i++ {
		if result := p.round(); result != "ok" {
			p.fail(result)
		}
	}
}

// survive runs rounds until two in a row have succeeded after the kill. It calls running after the first round.
func (p *program) survive(running func(), killed <-chan struct{}, tolerated *regexp.Regexp) {
	running = sync.OnceFunc(running)
	defer running()
	var deadline time.Time // set once the kill is seen
	for passed := 0; passed < 2 && !p.failed; time.Sleep(100 * time.Millisecond) {
		after := !deadline.IsZero()
		result := p.round()
		select {
		case <-killed:
			if !after {
				deadline = time.Now().Add(maxWait)
			}
		default:
		}
		switch {
		case result == "ok" && after:
			passed++
		case result == "ok":
		case time.Now().Before(deadline) && tolerated.MatchString(result):
			passed, p.interruptions = 0, append(p.interruptions, result)
		default:
			p.fail(result)
		}
		running()
	}
}

// startScenarios starts the selected scenarios, which run until the test ends.
func startScenarios(t *testing.T, list []scenario, addresses, sentinels []string) (programs []*program) {
	dir := t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("../../redis/apps/scenarios")))
	check(t, os.Symlink(testcluster.Binary(t, "redis-apps/node_modules"), filepath.Join(dir, "node_modules")))
	check(t, os.Symlink(testcluster.Binary(t, "redis-apps/scenarios"), filepath.Join(dir, "scenarios")))
	for i, s := range list {
		if s.long && !*long || !regexp.MustCompile(*only).MatchString(s.name) {
			continue
		}
		words := strings.Fields(s.command)
		cmd := exec.Command(words[0], words[1:]...)
		cmd.Dir = dir
		cmd.Env = append(cmd.Environ(), "SENTINELS="+strings.Join(ports(sentinels), " "))
		input, err := cmd.StdinPipe()
		check(t, err)
		output, err := cmd.StdoutPipe()
		check(t, err)
		testcluster.StartWith(t, cmd, testcluster.Options{Name: s.name})
		p := &program{
			scenario: s, index: i, t: t, ports: ports(addresses),
			input: input, output: output.(*os.File), results: bufio.NewReader(output),
		}
		programs = append(programs, p)
	}
	return programs
}

// startCluster starts three nodes, waits until one may fail, and returns their Redis addresses. The master is first.
func startCluster(t *testing.T, store string) (cluster testcluster.Cluster, addresses []string) {
	cluster = testcluster.New(t, 3)
	url := testcluster.SQLite(t)
	if store == "cluster" {
		url = cluster.InitEmbedded()
	}
	for _, n := range cluster {
		n.Start("--store", url, "--redis", n.Redis)
		addresses = append(addresses, n.Redis)
	}
	cluster.WaitHealthy()
	if store == "cluster" {
		cluster.WaitThreeVoters()
	}
	master := slices.Index(addresses, masterOf(t, addresses[0]))
	cluster[0], cluster[master] = cluster[master], cluster[0]
	addresses[0], addresses[master] = addresses[master], addresses[0]
	return cluster, addresses
}

// masterOf returns the address that a Sentinel names.
func masterOf(t *testing.T, sentinel string) string {
	conn, err := redis.Dial("tcp", sentinel)
	check(t, err)
	defer conn.Close()
	hostPort, err := redis.Strings(conn.Do("SENTINEL", "get-master-addr-by-name", "mymaster"))
	check(t, err)
	return strings.Join(hostPort, ":")
}

// startProxy starts HAProxy and returns an address for each list of servers. It leads to the first server that is up.
func startProxy(t *testing.T, lists ...[]string) (addresses []string) {
	config := "defaults\nmode tcp\ntimeout connect 10s\ntimeout client 1h\ntimeout server 1h\n" +
		"retries 10\noption redispatch 1\n"
	for i, servers := range lists {
		addresses = append(addresses, testkit.ReserveAddress(t))
		config += fmt.Sprintf("listen port%d\nbind %s\n", i, addresses[i])
		if len(servers) == 1 {
			config += fmt.Sprintf("server only %s\n", servers[0])
		} else {
			config += fmt.Sprintf("server first %s check inter 1s fall 1\nserver second %s backup\n",
				servers[0], servers[1])
		}
	}
	haproxy := testcluster.Start(t, exec.Command("haproxy", "-db", "-f", writeFile(t, "%s", config)))
	haproxy.WaitListening(addresses[len(addresses)-1])
	return addresses
}

func writeFile(t *testing.T, format string, args ...any) (path string) {
	path = filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func ports(addresses []string) (ports []string) {
	for _, address := range addresses {
		ports = append(ports, testcluster.Port(address))
	}
	return ports
}
