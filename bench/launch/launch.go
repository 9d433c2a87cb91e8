// Package launch runs the servers that benchmarks measure as child processes on loopback: klatch nodes, other HTTP
// caches, the casino and a database.
package launch

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"klatch/internal/listener/reserve"
	"klatch/internal/loadgen"
)

const (
	startTimeout = 20 * time.Second
	stopTimeout  = 10 * time.Second
	pollInterval = 20 * time.Millisecond
)

// The ports of a node, relative to its first.
const (
	mainPort = iota
	apiPort
	adminPort
	gossipPort
	portsPerNode
)

// Spec describes the servers to start.
type Spec struct {
	Name   string   // klatch, nginx, varnish, trafficserver or house
	Nodes  int      // default 1
	Origin string   // host:port of a cache's origin
	Bytes  int64    // capacity of each cache node
	Args   []string // additional arguments

	script string // for Node.js
}

// Group is a set of running nodes that share a temporary directory.
type Group struct {
	Addresses []string // host:port of each node
	APIs      []string // host:port of each node's API, if it is klatch

	runner    *loadgen.Runner
	dir       string
	ports     *reserve.Range
	processes []process
}

type process struct {
	pid    int // also of its process group
	log    string
	exited chan struct{}
}

// Start starts the nodes in order, and waits until they are ready. It registers cleanups that stop them in reverse
// order and remove their files.
func Start(r *loadgen.Runner, s Spec) *Group {
	nodes := max(s.Nodes, 1)
	g := &Group{runner: r, dir: r.TempDir(), ports: r.Ports(nodes * portsPerNode)}
	r.Check(os.Chmod(g.dir, 0o755)) // a server that root starts may switch to another user
	for node := range nodes {
		g.add(s, node)
	}
	if s.Name == "klatch" {
		for node := range nodes {
			g.await(node, g.seesAllMembers)
		}
	}
	return g
}

func (g *Group) address(node, port int) string { return g.ports.Address(node*portsPerNode + port) }

// add starts a node and waits until it accepts connections.
func (g *Group) add(s Spec, node int) {
	r, command := g.runner, g.command(s, node)
	log, err := os.Create(filepath.Join(g.dir, fmt.Sprintf("%s-%d.log", s.Name, node+1)))
	r.Check(err)
	defer log.Close()
	command.Stdout, command.Stderr, command.Dir = log, log, g.dir
	command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must not reach the server before the cleanup
	// The child reads EOF from this pipe if the benchmark dies.
	_, err = command.StdinPipe()
	r.Check(err)
	r.Check(command.Start())
	exited := make(chan struct{})
	go func() {
		_ = command.Wait() // the exit status is irrelevant
		close(exited)
	}()
	r.Cleanup(func() {
		_ = command.Process.Signal(syscall.SIGTERM) // fails only if the process has exited
		defer time.AfterFunc(stopTimeout, func() { g.Kill(node) }).Stop()
		<-exited
	})
	g.processes = append(g.processes, process{command.Process.Pid, log.Name(), exited})
	g.Addresses, g.APIs = append(g.Addresses, g.address(node, mainPort)), append(g.APIs, g.address(node, apiPort))
	g.await(node, func(ctx context.Context, _ int) error {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", g.Addresses[node])
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

// await polls check until it succeeds. If it gives up, the failure includes the end of the node's log.
func (g *Group) await(node int, check func(ctx context.Context, node int) error) {
	ctx, cancel := context.WithTimeout(g.runner.Context, startTimeout)
	defer cancel()
	p := g.processes[node]
	for err := check(ctx, node); err != nil; err = check(ctx, node) {
		select {
		case <-time.After(pollInterval):
			continue
		case <-p.exited:
			err = errors.New("process exited")
		case <-ctx.Done():
			err = fmt.Errorf("not ready: %w: %w", ctx.Err(), err)
		}
		log, _ := os.ReadFile(p.log) // best effort
		g.runner.Check(fmt.Errorf("%w; end of %s: %s", err, p.log, log[max(0, len(log)-1000):]))
	}
}

// Kill crashes a node, including its child processes.
func (g *Group) Kill(node int) {
	_ = syscall.Kill(-g.processes[node].pid, syscall.SIGKILL) // fails only if they have exited
}
