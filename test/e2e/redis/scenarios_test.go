//go:build e2e && apps

package redis

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"klatch/internal/testkit"
)

// A scenario is a program in test/redis/apps/scenarios that uses a library as an application would. For each line
// "ID A B" on its standard input it runs one round, and prints one line: "ok", or what went wrong. ID is a prefix for
// the round's keys. A and B are ports that lead to different nodes, so that one reads what the other has written.
// $SENTINELS lists the Sentinel ports.
type scenario struct {
	name, command string
	long          bool // skipped with -short; may need make tools ALL=1
}

var scenarios = []scenario{
	{"Laravel, phpredis", "php scenarios.php laravel phpredis", false},
	{"Laravel, Predis", "php scenarios.php laravel predis", false},
	{"Symfony cache, phpredis", "php scenarios.php symfony_cache phpredis", false},
	{"Symfony cache, Predis", "php scenarios.php symfony_cache predis", false},
	{"Symfony lock and limiter, phpredis", "php scenarios.php symfony_lock phpredis", false},
	{"Symfony lock and limiter, Predis", "php scenarios.php symfony_lock predis", false},
	{"phpredis scan loop", "php scenarios.php scan phpredis", false},
	{"socket.io", "node scenarios.mjs socketio", false},
	{"rueidis", "./scenarios tracking", false},
	{"rueidisaside", "./scenarios aside", false},
	{"redis-py, Sentinel", "/usr/bin/python3 scenarios.py sentinel", false},
	{"ioredis, Sentinel", "node scenarios.mjs sentinel", false},

	{"WordPress group flush (replay)", "php scenarios.php wordpress phpredis", false},
	{"Spring Session indexed (replay)", "/usr/bin/python3 replays.py spring", false},
	{"Redisson (replay)", "/usr/bin/python3 replays.py redisson", false},
	{"Laravel 10 tags (replay)", "/usr/bin/python3 replays.py laravel", false},

	{"Rails cache store", "/usr/bin/ruby scenarios.rb", true},
	{"django-cacheops", "/usr/bin/python3 scenarios.py cacheops", true},
	{"limits", "/usr/bin/python3 scenarios.py limits", true},
	{"rate-limiter-flexible", "node scenarios.mjs limiter", true},
	{"redis-semaphore", "node scenarios.mjs semaphore", true},
}

var only = flag.String("only", "", "a regular expression that selects the scenarios of TestApplications")

// maxWait bounds a round, and the recovery from a kill. It is generous because test machines may be slow.
const maxWait = 60 * time.Second

// connectionLost matches how the libraries report a broken connection.
var connectionLost = regexp.MustCompile(`(?i)connection (closed|lost|refused|reset)|went away|read error on conn|` +
	`socket error on read|error while (reading|writing)|broken pipe|\bEOF\b`)

// storeFailover matches the errors of a node whose embedded store has lost its leader. Symfony omits the reason
// if a pipelined write fails.
var storeFailover = regexp.MustCompile(`store unavailable|Failed to save key`)

// TestApplications runs all scenarios at once: against Redis as the control, and against three nodes, of which one is
// killed. Only rounds that end after the kill may fail, and never with a wrong result.
func TestApplications(t *testing.T) {
	t.Run("Redis", func(t *testing.T) {
		address, sentinel := startRedis(t), testkit.ReserveAddress(t)
		startServer(t, sentinel, "redis-server", writeFile(t, "bind 127.0.0.1\nport %s\n"+
			"sentinel monitor mymaster 127.0.0.1 %s 1\n", port(sentinel), port(address)), "--sentinel")
		// Some scenarios keep a client for each port, so Redis needs two as well.
		programs := startScenarios(t, startProxy(t, []string{address}, []string{address}), []string{sentinel})
		each(programs, (*program).pass)
	})
	stores := []string{"sqlite", "cluster"}
	if testing.Short() {
		stores = stores[:1]
	}
	for _, store := range stores {
		t.Run(store, func(t *testing.T) {
			addresses, processes := startCluster(t, store)
			// The first node will be killed. It serves one of the two ports, and as the first Sentinel it names itself.
			programs := startScenarios(t, startProxy(t, addresses[:2], addresses[2:]), addresses)
			each(programs, (*program).pass)

			tolerated := connectionLost
			if store == "cluster" {
				tolerated = regexp.MustCompile(connectionLost.String() + "|" + storeFailover.String())
			}
			killed := make(chan struct{})
			var running, finished sync.WaitGroup
			running.Add(len(programs))
			finished.Go(func() { each(programs, func(p *program) { p.survive(running.Done, killed, tolerated) }) })
			running.Wait()
			close(killed)
			if err := processes[0].Kill(); err != nil {
				t.Error(err)
			}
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
	id := fmt.Sprintf("s%dr%dx", slices.Index(scenarios, p.scenario), p.rounds)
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
func startScenarios(t *testing.T, addresses, sentinels []string) (programs []*program) {
	var sentinelPorts []string
	for _, address := range sentinels {
		sentinelPorts = append(sentinelPorts, port(address))
	}
	for _, s := range scenarios {
		if s.long && testing.Short() || !regexp.MustCompile(*only).MatchString(s.name) {
			continue
		}
		p := &program{scenario: s, t: t, ports: []string{port(addresses[0]), port(addresses[1])}}
		words, log := strings.Fields(s.command), &strings.Builder{}
		process := exec.Command(words[0], words[1:]...)
		process.Dir, process.Stderr = "../../../bin/redis-apps", log
		process.Env = append(process.Environ(), "SENTINELS="+strings.Join(sentinelPorts, " "))
		input, err := process.StdinPipe()
		if err != nil {
			t.Fatal(err)
		}
		output, err := process.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		p.input, p.output, p.results = input, output.(*os.File), bufio.NewReader(output)
		if err := process.Start(); err != nil {
			t.Fatalf("%v (run make redis-compat)", err)
		}
		t.Cleanup(func() {
			_ = process.Process.Kill()
			_ = process.Wait() // reports the signal as an error
			if p.failed && log.Len() > 0 {
				t.Logf("the end of the log of %s:\n%s", s.name, log.String()[max(0, log.Len()-2000):])
			}
		})
		programs = append(programs, p)
	}
	return programs
}

// startCluster starts three nodes, waits until one may fail, and returns their Redis addresses.
func startCluster(t *testing.T, store string) (addresses []string, processes []*os.Process) {
	dir, seed := t.TempDir(), testkit.ReserveAddress(t)
	if out, err := exec.Command(klatch(t), "init", filepath.Join(dir, "n0")).CombinedOutput(); err != nil {
		t.Fatalf("klatch init: %v: %s", err, out)
	}
	var admins []string
	for i, gossip := range []string{seed, testkit.ReserveAddress(t), testkit.ReserveAddress(t)} {
		name, address, admin := fmt.Sprint("n", i), testkit.ReserveAddress(t), testkit.ReserveAddress(t)
		path := map[string]string{"sqlite": "klatch.db", "cluster": name}[store]
		processes = append(processes, startServer(t, address, klatch(t), "serve", "--name", name,
			"--secret-file", filepath.Join(dir, "n0", "secret"), "--store", store+":"+filepath.Join(dir, path),
			"--gossip", gossip, "--join", seed, "--http", "127.0.0.1:0", "--admin", admin, "--redis", address))
		addresses, admins = append(addresses, address), append(admins, admin)
	}
	for _, admin := range admins {
		testkit.Eventually(t, maxWait, func() error { return checkNode(t, admin, store) })
	}
	return addresses, processes
}

// checkNode returns an error unless the node is in sync with two ready peers, and its store tolerates a failure.
func checkNode(t *testing.T, admin, store string) error {
	var state []byte
	for _, path := range []string{"/v1/cluster", "/metrics"} {
		response, err := http.Get("http://" + admin + path)
		if err != nil {
			return err
		}
		body, _ := io.ReadAll(response.Body) // a truncated body fails the check below
		response.Body.Close()
		state = append(state, body...)
	}
	ready := len(regexp.MustCompile(`"state": ?"ready"`).FindAll(state, -1))
	if inSync := strings.Contains(string(state), "\nklatch_bus_in_sync 1\n"); ready < 3 || !inSync {
		return fmt.Errorf("%d ready members, in sync: %t, want 3 and true", ready, inSync)
	}
	if store == "cluster" {
		status, err := exec.Command(klatch(t), "status", "--admin", admin).CombinedOutput()
		if !strings.Contains(string(status), "any one of them may fail") {
			return fmt.Errorf("status = %s, %v, want three voters", status, err)
		}
	}
	return nil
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
	startServer(t, addresses[len(addresses)-1], "haproxy", "-db", "-f", writeFile(t, "%s", config))
	return addresses
}

func writeFile(t *testing.T, format string, args ...any) (path string) {
	path = filepath.Join(t.TempDir(), "config")
	if err := os.WriteFile(path, fmt.Appendf(nil, format, args...), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func port(address string) string { return address[strings.LastIndexByte(address, ':')+1:] }
