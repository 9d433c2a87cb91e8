// Redis compares klatch with Redis as a session store and prints the results. Run it with make compare-redis.
//
// It runs the same small application in Go and on Express with connect-redis, against both Redis and klatch. Each
// variant runs as two processes, as it would behind a load balancer. It fails if klatch loses an update that it
// guarantees to keep.
//
// With the argument "stores", it benchmarks klatch on each of its stores against scs on Redis (make compare-stores).
//
// With "commands" and one or more klatch binaries, it benchmarks GET and SET on each against Redis
// (make compare-commands).
//
// The -short flag, which must precede the argument, runs a smoke test whose throughput numbers are meaningless.
package main

import (
	"errors"
	"flag"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"klatch/internal/sys/reserve"
)

const (
	changes    = 20                    // concurrent updates per session
	trials     = 5                     // sessions per application
	thinking   = 30 * time.Millisecond // simulated processing time per update
	startLimit = 20 * time.Second
)

func main() {
	log.SetFlags(0)
	short := flag.Bool("short", false, "run a smoke test: one brief round of each measurement")
	flag.Parse()
	var err error
	switch args := flag.Args(); {
	case len(args) == 4 && args[0] == "serve":
		err = serve(args[1], args[2], args[3])
	case len(args) == 0 && *short:
		err = compare(1, time.Second) // the shortest run that wrk accepts
	case len(args) == 0:
		err = compare(5, 2*time.Second)
	case len(args) == 1 && args[0] == "stores" && *short:
		err = compareStores(1, 100*time.Millisecond)
	case len(args) == 1 && args[0] == "stores":
		err = compareStores(3, 2*time.Second)
	case len(args) > 1 && args[0] == "commands" && *short:
		err = compareCommands(1, 1000, args[1:])
	case len(args) > 1 && args[0] == "commands":
		err = compareCommands(3, 100_000, args[1:])
	default:
		err = errors.New("usage: go run . [-short] [stores | commands BINARY...]")
	}
	if err != nil {
		log.Fatal(err)
	}
}

// compare counts how many concurrent updates each application keeps. It then measures read throughput, alternating
// between klatch and scs for roundTime per round.
func compare(rounds int, roundTime time.Duration) error {
	dir, err := os.MkdirTemp("", "klatch-redis-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var started processes
	defer started.stop()

	redis := freePort()
	if err := started.run(redis, "redis-server", "--port", redis, "--bind", "127.0.0.1", "--dir", dir); err != nil {
		return err
	}
	gossip, klatchRedis := []string{freePort(), freePort()}, []string{freePort(), freePort()}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	express := func(port, redis, prefix string) []string {
		return []string{"node", "express.mjs", port, redis, strconv.FormatInt(thinking.Milliseconds(), 10), prefix}
	}
	applications := []struct {
		name     string
		keepsAll bool
		command  func(port string, process int) []string
	}{
		{"Go, scs, Redis", false, func(port string, _ int) []string {
			return []string{self, "serve", "scs", port, redis}
		}},
		{"Go, klatch", true, func(port string, i int) []string {
			join := ""
			if i > 0 {
				join = "127.0.0.1:" + gossip[0]
			}
			store := "sqlite:" + dir + "/klatch.db"
			at := []string{store, "127.0.0.1:" + gossip[i], join, dir + "/secret", klatchRedis[i]}
			return []string{self, "serve", "klatch", port, strings.Join(at, "|")}
		}},
		{"Express, Redis", false, func(port string, _ int) []string { return express(port, redis, mergedPrefix) }},
		// These two use the nodes in the processes of "Go, klatch".
		{"Express, klatch --redis", false, func(port string, i int) []string {
			return express(port, klatchRedis[i], "unmerged:")
		}},
		{"Express, klatch --redis-sessions", true, func(port string, i int) []string {
			return express(port, klatchRedis[i], mergedPrefix)
		}},
	}
	fmt.Printf("%d parallel changes of one session, through two processes:\n", changes)
	servers := map[string]string{}
	for _, app := range applications {
		var urls []string
		for i := range 2 {
			port := freePort()
			if err := started.run(port, app.command(port, i)...); err != nil {
				return err
			}
			urls = append(urls, "http://127.0.0.1:"+port)
		}
		servers[app.name] = urls[0]
		var kept []string
		for range trials {
			n, err := countKept(urls)
			if err != nil {
				return fmt.Errorf("%s: %w", app.name, err)
			}
			if app.keepsAll && n != changes {
				return fmt.Errorf("%s: kept %d changes, want %d", app.name, n, changes)
			}
			kept = append(kept, strconv.Itoa(n))
		}
		fmt.Printf("  %-32s kept %s\n", app.name, strings.Join(kept, ", "))
	}

	fmt.Printf("reads of a session from Go, 16 clients, %d rounds in turn:\n", rounds)
	speeds := map[string][]float64{}
	names := []string{"Go, scs, Redis", "Go, klatch"}
	for range rounds {
		for _, name := range names {
			speed, err := readSpeed(servers[name], roundTime)
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			speeds[name] = append(speeds[name], speed)
		}
	}
	var ratios []float64
	for i := range rounds {
		ratios = append(ratios, speeds[names[1]][i]/speeds[names[0]][i])
	}
	for _, name := range names {
		fmt.Printf("  %-32s %.0f a second\n", name, median(speeds[name]))
	}
	fmt.Printf("  klatch reads %.1f times as fast (%.1f to %.1f)\n",
		median(ratios), slices.Min(ratios), slices.Max(ratios))
	return nil
}

// countKept sets different values of a new session in concurrent requests and returns how many survive.
func countKept(urls []string) (int, error) {
	visitor, err := newVisitor(urls[0])
	if err != nil {
		return 0, err
	}
	var requests sync.WaitGroup
	failed := make(chan error, changes)
	for i := range changes {
		requests.Go(func() {
			_, err := visitor.get(fmt.Sprintf("%s/set?name=v%d", urls[i%len(urls)], i))
			failed <- err
		})
	}
	requests.Wait()
	close(failed)
	for err := range failed {
		if err != nil {
			return 0, err
		}
	}
	// Responses can arrive out of order and leave the browser with an older cookie. Without near.confirm-writes, only
	// the last writer's process is then certain to serve the latest version; TestVisibility measures the other.
	kept := 0
	for _, url := range urls {
		body, err := visitor.get(url + "/count")
		if err != nil {
			return 0, err
		}
		n, err := strconv.Atoi(body)
		if err != nil {
			return 0, err
		}
		kept = max(kept, n-1) // exclude the value set by newVisitor
	}
	return kept, nil
}

var requestsPerSecond = regexp.MustCompile(`Requests/sec:\s+([\d.]+)`)

// readSpeed returns an application's session reads per second.
func readSpeed(url string, duration time.Duration) (float64, error) {
	visitor, err := newVisitor(url)
	if err != nil {
		return 0, err
	}
	out, err := exec.Command("wrk", "-t1", "-c16", "-d"+duration.String(),
		"-H", "Cookie: "+visitor.cookie(), url+"/get?name=first").CombinedOutput()
	found := requestsPerSecond.FindSubmatch(out)
	if err != nil || found == nil || strings.Contains(string(out), "Non-2xx") {
		return 0, fmt.Errorf("wrk: %w\n%s", err, out)
	}
	return strconv.ParseFloat(string(found[1]), 64)
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return sorted[len(sorted)/2]
}

// processes tracks the child processes.
type processes []*exec.Cmd

// run starts a command and waits until it listens.
func (p *processes) run(port string, command ...string) error {
	process := exec.Command(command[0], command[1:]...)
	var output strings.Builder
	process.Stdout, process.Stderr = &output, &output
	if err := process.Start(); err != nil {
		return err
	}
	*p = append(*p, process)
	for deadline := time.Now().Add(startLimit); ; time.Sleep(20 * time.Millisecond) {
		connection, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err == nil {
			return connection.Close()
		}
		if time.Now().After(deadline) {
			_ = process.Process.Kill()
			_ = process.Wait()
			return fmt.Errorf("%s does not listen: %s", strings.Join(command, " "), output.String())
		}
	}
}

func (p *processes) stop() {
	for _, process := range slices.Backward(*p) {
		_ = process.Process.Kill()
		_ = process.Wait()
	}
}

// freePort reserves a port until the process exits.
func freePort() string {
	ports, err := reserve.Ports(1)
	if err != nil {
		log.Fatal(err)
	}
	return strconv.Itoa(ports.First)
}
