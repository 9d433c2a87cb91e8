package main

import (
	"encoding/csv"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/gomodule/redigo/redis"
)

const (
	commandClients = 50
	valueBytes     = 100
)

// commandLoad is a row of the table.
type commandLoad struct {
	command  string
	pipeline int
	perKey   float64 // commands per round, relative to the number of keys
}

var commandLoads = []commandLoad{{"GET", 1, 1}, {"GET", 16, 5}, {"SET", 1, 0.4}, {"SET", 16, 1}}

// deployment is a Redis server with its replicas, or a klatch cluster. All clients connect to its first process.
type deployment struct {
	name      string
	port      string
	replicas  int // that a client waits for after its writes
	processes processes
}

// sample is the result of one round.
type sample struct{ perSecond, p99Ms float64 }

// compareCommands benchmarks GET and SET on Redis and on each klatch binary: first on one node, then on three.
func compareCommands(rounds, keys int, binaries []string) error {
	fmt.Println("One node on SQLite, and Redis with appendfsync always (redis-benchmark)")
	if err := compareDeployments(1, rounds, keys, binaries, (*deployment).redisBenchmark); err != nil {
		return err
	}
	fmt.Println("\nThree nodes on cluster:, and Redis with two replicas, appendfsync always and WAIT 2")
	return compareDeployments(3, rounds, keys, binaries, (*deployment).benchmarkWithWait)
}

// compareDeployments runs the deployments side by side. They take each load in turn, and ratios are per round.
func compareDeployments(
	nodes, rounds, keys int, binaries []string, run func(*deployment, commandLoad, int) (sample, error),
) error {
	dir, err := os.MkdirTemp("", "klatch-commands-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	var all []*deployment
	for i, name := range append([]string{"Redis"}, binaries...) {
		d, start := &deployment{name: filepath.Base(name), port: freePort()}, (*deployment).startKlatch
		defer d.processes.stop()
		if i == 0 {
			start = (*deployment).startRedis
		}
		if err := start(d, name, filepath.Join(dir, strconv.Itoa(i)), nodes); err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		if err := d.fill(keys); err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		all = append(all, d)
	}
	table := tabwriter.NewWriter(os.Stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "load\tserver\tcommands/s\tp99 ms\tratio to Redis (range)")
	for _, load := range commandLoads {
		speeds, p99s, ratios := map[int][]float64{}, map[int][]float64{}, map[int][]float64{}
		for round := range rounds {
			for i, d := range all {
				got, err := run(d, load, keys)
				if err != nil {
					return fmt.Errorf("%s, %s: %w", d.name, load.command, err)
				}
				speeds[i], p99s[i] = append(speeds[i], got.perSecond), append(p99s[i], got.p99Ms)
				ratios[i] = append(ratios[i], got.perSecond/speeds[0][round])
			}
		}
		for i, d := range all {
			fmt.Fprintf(table, "%s -P %d\t%s\t%.0f\t%.1f\t%.2f (%.2f to %.2f)\n", load.command, load.pipeline, d.name,
				median(speeds[i]), median(p99s[i]), median(ratios[i]), slices.Min(ratios[i]), slices.Max(ratios[i]))
		}
	}
	for _, d := range all {
		own := d.residentMB()
		fmt.Fprintf(table, "resident MB\t%s\t%.0f\t\t%.1f\n", d.name, own, own/all[0].residentMB())
	}
	return table.Flush()
}

func (d *deployment) startRedis(_, dir string, nodes int) error {
	d.replicas = nodes - 1
	for i := range nodes {
		own, port, role := filepath.Join(dir, strconv.Itoa(i)), d.port, "--repl-diskless-sync-delay 0"
		if i > 0 {
			port, role = freePort(), "--replicaof 127.0.0.1 "+d.port
		}
		if err := os.MkdirAll(own, 0o700); err != nil {
			return err
		}
		command := []string{"redis-server", "--port", port, "--bind", "127.0.0.1", "--dir", own, "--save", "",
			"--appendonly", "yes", "--appendfsync", "always"}
		if err := d.processes.run(port, append(command, strings.Fields(role)...)...); err != nil {
			return err
		}
	}
	return nil
}

func (d *deployment) startKlatch(binary, dir string, nodes int) error {
	seed, secret, admin := "127.0.0.1:"+freePort(), filepath.Join(dir, "0", "secret"), "127.0.0.1:"+freePort()
	if nodes == 1 {
		return d.processes.run(d.port, binary, "serve", "--store", "sqlite:"+filepath.Join(dir, "klatch.db"),
			"--redis", "127.0.0.1:"+d.port, "--gossip", seed, "--http", "127.0.0.1:0", "--admin", admin)
	}
	if out, err := exec.Command(binary, "init", filepath.Dir(secret)).CombinedOutput(); err != nil {
		return fmt.Errorf("init: %w: %s", err, out)
	}
	for i := range nodes {
		port, gossip, own := d.port, seed, admin
		if i > 0 {
			port, gossip, own = freePort(), "127.0.0.1:"+freePort(), "127.0.0.1:0"
		}
		err := d.processes.run(port, binary, "serve", "--name", fmt.Sprint("n", i), "--secret-file", secret,
			"--store", "cluster:"+filepath.Join(dir, strconv.Itoa(i)), "--redis", "127.0.0.1:"+port,
			"--gossip", gossip, "--join", seed, "--http", "127.0.0.1:0", "--admin", own)
		if err != nil {
			return err
		}
	}
	return eventually(func() error {
		out, _ := exec.Command(binary, "status", "--admin", admin).CombinedOutput() // fails during the start
		if !strings.Contains(string(out), "any one of them may fail") {
			return fmt.Errorf("the cluster does not have three voters: %s", out)
		}
		return nil
	})
}

// eventually repeats try until it succeeds, for up to a minute.
func eventually(try func() error) error {
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(100 * time.Millisecond) {
		if err := try(); err == nil || time.Now().After(deadline) {
			return err
		}
	}
}

func (d *deployment) dial() (redis.Conn, error) {
	return redis.Dial("tcp", "127.0.0.1:"+d.port, redis.DialReadTimeout(time.Minute))
}

// fill waits until the deployment accepts writes, and sets every key.
func (d *deployment) fill(keys int) error {
	conn, err := d.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := eventually(func() error { return d.exchange(conn, "SET", 1, func() int { return 0 }) }); err != nil {
		return err
	}
	for key := -1; key < keys-1 && err == nil; {
		err = d.exchange(conn, "SET", min(1000, keys-1-key), func() int { key++; return key })
	}
	return err
}

// exchange sends a pipeline of n commands, with the key names of redis-benchmark, and checks the replies.
func (d *deployment) exchange(conn redis.Conn, command string, n int, key func() int) error {
	value := strings.Repeat("x", valueBytes)
	for range n {
		args := []any{fmt.Sprintf("key:%012d", key())}
		if command == "SET" {
			args = append(args, value)
		}
		_ = conn.Send(command, args...) // Do returns the error
	}
	wait := command == "SET" && d.replicas > 0
	if wait {
		_ = conn.Send("WAIT", d.replicas, 10_000)
	}
	replies, err := redis.Values(conn.Do(""))
	for _, reply := range replies {
		if failure, ok := reply.(redis.Error); ok {
			return failure
		}
	}
	if err == nil && wait && replies[n] != int64(d.replicas) {
		return fmt.Errorf("WAIT = %v, want %d", replies[n], d.replicas)
	}
	return err
}

func (d *deployment) redisBenchmark(load commandLoad, keys int) (sample, error) {
	out, err := exec.Command("redis-benchmark", strings.Fields(fmt.Sprintf(
		"--csv -p %s -t %s -P %d -n %.0f -r %d -c %d -d %d",
		d.port, load.command, load.pipeline, load.perKey*float64(keys), keys, commandClients, valueBytes))...).Output()
	if err != nil {
		return sample{}, fmt.Errorf("redis-benchmark: %w: %s", err, out)
	}
	rows, err := csv.NewReader(strings.NewReader(string(out))).ReadAll()
	if err != nil || len(rows) != 2 || len(rows[0]) < 7 || rows[0][6] != "p99_latency_ms" {
		return sample{}, fmt.Errorf("unexpected output of redis-benchmark: %s", out)
	}
	var got sample
	_, err = fmt.Sscan(rows[1][1]+" "+rows[1][6], &got.perSecond, &got.p99Ms)
	return got, err
}

// benchmarkWithWait is like redisBenchmark, which cannot send WAIT after each pipeline.
func (d *deployment) benchmarkWithWait(load commandLoad, keys int) (sample, error) {
	const fewer = 5 // three nodes are that much slower

	pipelines := max(int(load.perKey*float64(keys))/fewer/commandClients/load.pipeline, 1) // per client
	latencies, errs := make([]time.Duration, commandClients*pipelines), make([]error, commandClients)
	var clients sync.WaitGroup
	began := time.Now()
	for client := range commandClients {
		clients.Go(func() {
			conn, err := d.dial()
			if errs[client] = err; err != nil {
				return
			}
			defer conn.Close()
			for i := 0; i < pipelines && errs[client] == nil; i++ {
				sent := time.Now()
				errs[client] = d.exchange(conn, load.command, load.pipeline, func() int { return rand.N(keys) })
				latencies[client*pipelines+i] = time.Since(sent)
			}
		})
	}
	clients.Wait()
	perSecond := float64(len(latencies)*load.pipeline) / time.Since(began).Seconds()
	slices.Sort(latencies)
	return sample{perSecond, 1000 * latencies[len(latencies)*99/100].Seconds()}, errors.Join(errs...)
}

var residentKiB = regexp.MustCompile(`VmRSS:\s+(\d+)`)

// residentMB returns the resident memory of the first process, or 0 without /proc.
func (d *deployment) residentMB() float64 {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", d.processes[0].Process.Pid))
	found := residentKiB.FindSubmatch(status)
	if found == nil {
		return 0
	}
	kib, _ := strconv.ParseFloat(string(found[1]), 64) // consists of digits
	return kib * 1024 / 1e6
}
